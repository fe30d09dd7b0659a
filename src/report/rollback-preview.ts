/** The preview of a rollback that works in rounds: what is broken now, what will happen, what that interrupts, and how long it takes. */

import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import { checkpointName } from '../engine/checkpoint-name.ts'
import { laterRunOf } from '../engine/joined-runs.ts'
import type { Target } from '../engine/model.ts'
import { changesInForce } from '../engine/state.ts'
import { targetsOf } from '../engine/undo.ts'
import { firstFew } from '../model/steps/finding.ts'
import { restsInTrial } from '../moves/checkpoints.ts'
import { targetOf, type Work, wouldHarm } from '../rollback/rounds/decide.ts'
import { type Goal, isIn, isOwn, isRestart, type Place, type Placed, restartsAgents } from '../rollback/rounds/goal.ts'
import { whatIsWrong, whereThePodsAre } from '../rollback/rounds/in-words.ts'
import type { Outlook } from '../rollback/rounds/look.ts'
import { switchedTo } from '../rollback/rounds/observed.ts'
import { questionsAbout } from '../rollback/rounds/questions.ts'
import { isUrgent, partsOf, urgentLookMs } from '../rollback/rounds/rounds.ts'
import { findingsText } from './findings-text.ts'
import { roughly } from './plan-summary.ts'
import { breaksAtSwitch } from './rollback-breaks.ts'
import { rollbackEffects, undoMs } from './rollback-effects.ts'
import { type Rollback, undoLines } from './rollback-text.ts'
import { coloursOf, firstSentence, indentedTable, paragraph, type TextOptions } from './table.ts'

export interface Preview extends Rollback {
  goal: Goal
  /** null: the switch back is too urgent to read the nodes first. */
  outlook: Outlook | null
  /** `rollback --to flannel` is possible. */
  offersFlannel: boolean
}

interface Expected {
  step: Placed
  targets: Target[]
}

/** A journal can still have the switch open, as after a take-over. To repeat it changes nothing. */
const changesNothing = ({ step, round }: Work): boolean =>
  step.place === 'switch' &&
  round.nodes.length > 0 &&
  round.nodes.every((node) => switchedTo(round, node) === 'flannel')

function expectedSteps({ goal, state, outlook }: Preview): Expected[] {
  const all = outlook
    ? // What needs every node is left out while one is sick.
      outlook.work
        .filter(({ part, ready }) => part.needs !== 'all' || ready.length > 0)
        .filter((one) => !changesNothing(one))
        .map(({ step, needed, round }) => ({
          step,
          targets: needed.filter((task) => !wouldHarm(round, task)).map(targetOf),
        }))
    : partsOf(goal).flatMap(({ steps }) =>
        steps.map((step) => ({ step, targets: targetsOf(changesInForce(state, step.stepId)) })),
      )
  return [...Map.groupBy(all, ({ step }) => step)]
    .map(([step, alike]) => ({ step, targets: [...new Set(alike.flatMap(({ targets }) => targets))] }))
    .filter(({ targets }) => targets.length > 0)
}

/** What the rollback would ask about on its way, if the cluster stays as it is. */
export const costsOf = ({ outlook }: Pick<Preview, 'outlook'>): string[] => [
  ...new Set(outlook?.work.flatMap((one) => questionsAbout(one, one.needed))),
]

function whatHappens(expected: readonly Expected[], { goal, outlook }: Preview): string[] {
  const { removesCilium, isFlannel } = goal
  const skipsStages = !isFlannel && outlook?.work.some(({ part, ready }) => part.needs === 'all' && ready.length === 0)
  const has = (...places: Place[]) => expected.some(({ step }) => isIn(...places)(step))
  const restarted = [...new Set(expected.flatMap(({ step, targets }) => (isRestart(step) ? targets : [])))]
  const own = expected.filter(({ step }) => isOwn(step, goal)).map(({ step }) => step.title)
  const removes = removesCilium && has('release', 'nodes')
  const lines = [
    skipsStages === true && 'No stage can be undone until every node is healthy.',
    expected.some(({ step }) => restartsAgents(step)) &&
      "Give Cilium its former values, stage by stage. Cilium's agents restart.",
    own.length > 0 && `Undo your own steps: ${firstFew(own, 3)}.`,
    restarted.length > 0 && `Restart K3s with its former flags on ${firstFew(restarted, 4)}.`,
    has('switch') && 'Switch the pods to flannel. No pod restarts.',
    isFlannel && has('addresses', 'pool') && 'Give the LoadBalancer addresses back.',
    has('trial-values') && 'Keep Cilium installed, with the values of the trial.',
    removes && 'Remove Cilium.',
    has('traffic') && `${removes || !isFlannel ? 'Test' : 'Remove what the run has left, and test'} the traffic.`,
  ].filter((line) => line !== false)
  const rest = removesCilium ? 'Remove what the run has left.' : 'Finish the earlier rollback. Cilium stays installed.'
  return lines.length > 0 ? lines : [expected.length > 0 ? rest : 'Check every node.']
}

function interruptions(preview: Preview, expected: readonly Expected[]): string[] {
  const undone = expected.map(({ step, targets }) => ({ ...step, intents: targets.map((target) => ({ target })) }))
  const losesQuorum = costsOf(preview).some((cost) => cost.includes('quorum'))
  const lines = rollbackEffects(preview.plan, preview.state, undone).outages.map(({ what, expectedMs }) => {
    if (losesQuorum && what.includes('API')) return 'the API, as the warning says'
    // A connection that breaks does not come back after some time.
    const ends = /^open connections.*?( may)? break$/s.exec(what)
    return ends ? `${firstSentence(what)}${ends[1] ?? ''} break` : `${firstSentence(what)}: ${duration(expectedMs)}`
  })
  const steps = expected.map(({ step }) => step)
  lines.push(...breaksAtSwitch(preview, steps))
  return lines.length === 0 ? ['no traffic'] : [...new Set(lines)]
}

const usualMs: Partial<Record<Place, number>> = { 'trial-values': 60_000, release: 30_000 }
const takesMs = ({ step, targets }: Expected): number => usualMs[step.place] ?? undoMs(step, targets)

export function previewText(preview: Preview, { colour, width, verbose }: TextOptions & { verbose: boolean }): string {
  const { runId, state, goal, to, outlook, findings = [] } = preview
  const { bold, yellow } = coloursOf(colour)
  const expected = expectedSteps(preview)
  const broken = outlook ? whatIsWrong(outlook) : []
  const hurry =
    isUrgent(goal, state) && broken.some((line) => line.includes('not answer'))
      ? [`This check waited only ${duration(urgentLookMs)} for answers, so what did not answer may just be slow`]
      : []
  const now = outlook
    ? [...broken, ...hurry, `${whereThePodsAre(outlook.observed)}${broken.length === 0 ? ', and healthy' : ''}`].join(
        '. ',
      )
    : 'This is the trial. The rollback switches back first, and reads the nodes afterwards'
  const isHeldUp = broken.length > 0 && expected.length > 0 && outlook?.work.every(({ ready }) => ready.length === 0)
  const steps = [...(isHeldUp ? [heldUp] : []), ...whatHappens(expected, preview)]
  const takes = `about ${roughly(expected.reduce((sum, one) => sum + takesMs(one), 0))}`
  const rows = [
    ['now', broken.length > 0 ? yellow(visible(`${now}.`)) : visible(`${now}.`)],
    ['next', steps.map((text, at) => visible(steps.length > 1 ? `${at + 1}. ${text}` : text)).join('\n')],
    ['interrupts', interruptions(preview, expected).map(visible).join('\n')],
    ['takes', isHeldUp ? `${takes}, after that wait` : takes],
  ]
  const listed = expected.flatMap(({ step, targets }) => undoLines(step, targets, width))
  const later = [...new Set(goal.steps.flatMap(({ stepId }) => laterRunOf(stepId) ?? []))]
  const runs = later.length === 0 ? `run ${runId}` : `runs ${[...later, runId].join(', ')}`
  const mayFallShort = !goal.isFlannel && preview.offersFlannel && broken.length > 0
  return `${[
    bold(visible(`Rollback of ${runs}${to === null ? '' : ` to ${checkpointName(to)}`}`)),
    ...indentedTable(rows, width),
    ...costsOf(preview).flatMap((cost) => paragraph(visible(cost), width, 'Warning: ', '  ').map(yellow)),
    ...(findings.length === 0 ? [] : findingsText(findings, { colour, width, verbose: false })),
    ...(to === null && restsInTrial(state) ? paragraph(keepCilium, width) : []),
    ...(mayFallShort ? paragraph(orFlannel, width) : []),
    ...(verbose ? ['', bold('The steps, in this order:'), ...listed] : []),
  ].join('\n')}\n`
}

const heldUp = 'Wait briefly for the cluster to recover. Until it does, nothing can be undone.'
const keepCilium = 'To keep Cilium installed for another try: migrate rollback --to before-switch'
const orFlannel = 'This rollback keeps the pods on Cilium. To go back to flannel instead: migrate rollback --to flannel'
