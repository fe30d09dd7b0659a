import { releaseOf } from '../../changes/release/release-change.ts'
import { rehearseFirst } from '../../cluster/cilium/releases.ts'
import { setUpOf } from '../../cluster/cilium/tested.ts'
import { changesRead } from '../../cluster/values/ignored-keys.ts'
import type { Finding } from '../../engine/model.ts'
import type { Rule } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, type Check, orFine } from '../../model/steps/finding.ts'
import { yourValues } from './as-run.ts'
import { beyondSettings } from './settings.ts'
import type { Stage } from './stage.ts'
import { stageOrder, stagesOf } from './stages.ts'

/** Every key that is more than a setting. None is left out: of a long list, those with a common top stand as one. */
function keysChanged(context: PlanningContext, stage: Stage, next: Stage | undefined): string {
  // The values of a stage also have the changes of those that share its restart.
  const [before, values] = [stage.before, next?.sharesWith ? next.before : stage.values]
  const weighty = beyondSettings(context, before, values)
  const paths = weighty.length > 0 ? weighty : changesRead(context, before, values)
  const groups = Map.groupBy(paths, (path) => path.split('.', 1)[0])
  const named = [...groups].flatMap(([top, those]) => (paths.length > 12 && those.length > 3 ? `${top}.*` : those))
  return named.join(', ') || 'no value'
}

/** One warning for each stage in an unusual form, and one for all others with which no gate has passed here. */
function untested(context: PlanningContext, check: Check): Finding[] {
  const stages = stagesOf(context)
  const { version } = releaseOf(context)
  // The plan of a run that has begun does not say why a stage is not tested.
  const { begun: _, ...asPlanned } = context
  const planned = stagesOf(asPlanned)
  const lackingReleaseTest = planned.flatMap(({ id, lacksReleaseTest }) => (lacksReleaseTest ? [id] : []))
  const isUsual = ({ id, isTested }: Stage) => isTested || lackingReleaseTest.includes(id)
  const found = stages.flatMap((stage) => {
    const { id, sharesWith } = stage
    if (isUsual(stage)) return []
    const earlier = stages[stages.findIndex((one) => one.id === (sharesWith ?? id)) - 1]?.id
    const at = planned.findIndex((one) => one.id === id)
    const keys = keysChanged(context, planned[at] ?? stage, at < 0 ? undefined : planned[at + 1])
    const { notTried } = stageOrder.find((one) => one.id === id) ?? {}
    return check.untried(
      `the stage ${id}, which changes ${keys}, is not tested${notTried ? `: ${notTried}` : ''}. During that change of values, a timer on each node restores its network if the node is cut off, and the run checks the traffic afterwards`,
      `afterwards, test what the changed values switch on. To undo the stage: migrate rollback${earlier === undefined ? '' : ` --to ${earlier}`}`,
    )
  })
  const seen = stages.filter(isUsual).map(({ id }) => id)
  const notHere = seen.filter((id) => lackingReleaseTest.includes(id))
  if (notHere.length > 0)
    found.push(
      check.untried(`${notHere.join(', ')}: not tested with ${setUpOf(version, context.facts)}`, rehearseFirst),
    )
  return orFine(found, check, seen.join(', '))
}

export const stagesTested: Rule = {
  checks: [about('stages-proved', 'every stage is tested on a real cluster')],
  about: yourValues,
  step: 'stages-fit',
  reads: [],
  when: ({ preset }) => preset === undefined,
  onlyAtStart: true,
  find: (_now, run, here) => untested(run, here),
  reason: 'A stage counts as tested once the gate has passed with its values, this series of Cilium and this network.',
  remedy: 'Rehearse the run first. Afterwards, test what the changed values switch on.',
  restsOn: { own: 'src/cluster/cilium/tested.ts' },
  examples: [{ fires: { 'values.bpf.lbMapMax': 9000 }, remedy: 'undo' }],
}
