/** What every gate with stages does: it plans, runs each restart of the stages under the probe, and rolls back to flannel. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { exitCodes } from '../../src/base/errors.ts'
import type { Values } from '../../src/cluster/values/paths.ts'
import type { PlannedStep } from '../../src/engine/model.ts'
import { readPlanFile } from '../../src/engine/plan-file.ts'
import type { Lab } from '../../src/lab/lab.ts'
import type { Operator } from '../../test/lab/support/default-k3s/operator.ts'
import { kubectl } from '../../test/lab/support/default-k3s/ways.ts'
import { traces } from '../../test/lab/support/traces.ts'
import { isOfServiceLb } from '../in-place/api.ts'
import type { Figures } from '../in-place/figures.ts'
import { unannounced } from '../in-place/judge.ts'
import type { Allowed } from '../in-place/observe.ts'
import { workedMs } from '../in-place/steps.ts'
import type { Recording } from '../matrix/outcome.ts'
import {
  asOnFlannel,
  followsK3sRestart,
  leftovers,
  nothingOnNodes,
  probed,
  recordings,
  routesOf,
  startedInRestart,
} from './judges.ts'
import type { Judged, PlannedPart } from './report.ts'
import { addressGapInPreviewMs, addressGapMs, announcedIn, restartsOf } from './restarts.ts'

export type Check = PlannedPart['checks'][number]

/** The cluster on flannel, and what `migrate` has said of its move. */
export interface Way {
  lab: Lab
  operator: Operator
  plan: string
  steps: readonly PlannedStep[]
  flannel: readonly Recording[]
  routes: string
}

/** @param settings more keys of the inventory's `cilium` */
export async function initWith(operator: Operator, file: Values, settings: object = {}): Promise<void> {
  writeFileSync(join(operator.home, 'values.yaml'), stringify(file))
  // Cilium up to 1.19.4 needs this beside a policy with an ipBlock (CVE-2026-56743).
  const values = { clustermesh: { policyDefaultLocalCluster: false } }
  await operator.init({ podCidr: 'keep', valuesFile: 'values.yaml', values, ...settings })
}

export async function planWay(lab: Lab, operator: Operator): Promise<Way> {
  const file = join(operator.home, 'plan.json')
  const plan = await operator.must('plan', '--verbose', '-o', file)
  const { steps } = (await readPlanFile(file)).plan
  const flannel = await recordings(lab, operator, 'flannel')
  // A workload that does not work would compare as equal, too.
  const fates = flannel.flatMap(({ cells }) => Object.values(cells).map(({ fate }) => fate))
  if (fates.filter((fate) => fate.startsWith('arrives')).length < fates.length / 3)
    throw new Error("on flannel, less than a third of the matrix's cells arrive")
  return { lab, operator, plan, steps, flannel, routes: await routesOf(lab) }
}

export const resumeUntil = ({ operator }: Pick<Way, 'operator'>, step: string): Promise<string> =>
  operator.ends(exitCodes.stopped, ['resume', '--until', step, '--yes'])

export async function toTrialKilled(way: Way): Promise<void> {
  await way.operator.killedAt('task.afterApply:adopt', 'run', '--yes')
  await resumeUntil(way, 'trial')
}

export async function backAndForth(way: Way): Promise<void> {
  await way.operator.must('rollback', '--to', 'before-switch', '--yes')
  await resumeUntil(way, 'trial')
}

/** @param words must name each cell that differs from flannel's */
export const matrixAt =
  ({ lab, operator, flannel }: Way, stop: string, words: string): Check =>
  async () => {
    const now = await recordings(lab, operator, stop)
    const { problems, figures } = asOnFlannel(flannel, now, words)
    return { problems, figures: { ...figures, balancesInPods: now.every(({ cluster }) => cluster.balancesInPods) } }
  }

export const timeUntil =
  ({ operator }: Pick<Way, 'operator'>, step: string): Check =>
  async () => {
    const stepsMs = workedMs(operator, step)
    return stepsMs === null ? { problems: [`the run has not passed ${step}`] } : { problems: [], figures: { stepsMs } }
  }

export async function agentsSay({ lab }: Pick<Way, 'lab'>, wanted: readonly RegExp[]): Promise<Judged> {
  const status = await kubectl(lab, '-n kube-system exec daemonset/cilium -c cilium-agent -- cilium-dbg status')
  const lacking = [/KubeProxyReplacement:\s+True/, /Masquerading:\s+BPF/, ...wanted].filter((one) => !one.test(status))
  return { problems: lacking.map(({ source }) => `the agent's status lacks ${source}`) }
}

/** @param steps those that are run or undone */
function allowedIn({ operator, plan }: Way, steps: readonly PlannedStep[], own: Allowed): Allowed {
  const removesServiceLb = steps.some(({ stepId, tasks }) => stepId === 'servicelb-off-flags' && tasks.length > 0)
  return {
    mayNewPodsWait: () => followsK3sRestart(operator, plan, Date.now()),
    isPassing: (pod) => removesServiceLb && isOfServiceLb(pod),
    ...own,
  }
}

/** @param atEnd more checks for the last part */
export function stageParts(way: Way, atEnd: readonly Check[], allowed: Allowed = {}): PlannedPart[] {
  const { lab, operator, plan } = way
  return restartsOf(way.steps).map(({ stages, steps }, at, all) => {
    const [isLast, last, gapMs] = [at === all.length - 1, stages.at(-1) ?? '', addressGapMs(steps)]
    const work = () => (isLast ? operator.must('resume', '--yes') : resumeUntil(way, last))
    const judge = (figures: Figures) => unannounced(figures, announcedIn(steps), startedInRestart(operator), gapMs)
    const lastChecks = [...atEnd, leftovers(lab, 'KUBE-SERVICES|CNI-DN|cni-migrate'), matrixAt(way, 'end', plan)]
    return {
      id: `stage-${stages[0]}`,
      title: stages.join(', '),
      stages,
      checks: [
        () => probed(lab, work, judge, allowedIn(way, steps, allowed), () => gapMs > 0),
        timeUntil(way, last),
        ...(isLast ? lastChecks : []),
      ],
    }
  })
}

/**
 * @param addPods adds the probe's pods again
 * @param afterwards checks that come before the matrix
 */
export function rollbackPart(
  way: Way,
  addPods: () => Promise<void>,
  afterwards: readonly Check[],
  allowed: Allowed = {},
): PlannedPart {
  const { lab, operator, steps } = way
  async function rollBack(): Promise<Judged> {
    // A pod with a host port that started without portmap.
    await kubectl(lab, '-n in-place delete pod -l app=door')
    await addPods()
    let said = ''
    const work = async () => {
      said = await operator.must('rollback', '--yes')
    }
    const judge = (figures: Figures) =>
      unannounced(figures, said, startedInRestart(operator), addressGapInPreviewMs(said))
    return await probed(lab, work, judge, allowedIn(way, steps, allowed), () => addressGapInPreviewMs(said) > 0)
  }
  async function routesAsBefore(): Promise<Judged> {
    const now = await routesOf(lab)
    return { problems: now === way.routes ? [] : [`the routes were:\n${way.routes}\nand are:\n${now}`] }
  }
  return {
    id: 'rollback',
    title: 'the rollback to flannel',
    checks: [
      rollBack,
      ...afterwards,
      () => nothingOnNodes(lab, (node) => traces(lab, node)),
      routesAsBefore,
      matrixAt(way, 'rollback', ''),
    ],
  }
}
