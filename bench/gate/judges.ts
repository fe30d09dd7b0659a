/** The probe, the matrix and a look at the nodes, each as a check of a part. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { messageOf } from '../../src/base/errors.ts'
import type { Lab } from '../../src/lab/lab.ts'
import type { Operator } from '../../test/lab/support/default-k3s/operator.ts'
import { onNode } from '../../test/lab/support/lab-access.ts'
import { allRules } from '../../test/lab/support/traces.ts'
import type { Figures, Newcomer } from '../in-place/figures.ts'
import { controlGapMs, judgedPaths } from '../in-place/judge.ts'
import { type Allowed, observe } from '../in-place/observe.ts'
import { followedPath } from '../in-place/paths.ts'
import { show } from '../in-place/show.ts'
import { lastWorkMs, stepsOf, undoneAt } from '../in-place/steps.ts'
import { isFromPod } from '../matrix/cells.ts'
import { compare, show as showCells } from '../matrix/compare.ts'
import type { Difference } from '../matrix/known.ts'
import { cellsOf, type Recording } from '../matrix/outcome.ts'
import { record } from '../matrix/record.ts'
import type { Judged } from './report.ts'

const sum = (numbers: readonly number[]): number => numbers.reduce((all, one) => all + one, 0)

/**
 * The probe's figures are judged also if `work` fails.
 * @param isAddressAway whether `migrate` has announced a gap at the LoadBalancer Service's address
 */
export async function probed(
  lab: Lab,
  work: () => Promise<unknown>,
  judge: (figures: Figures) => string[],
  allowed?: Allowed,
  isAddressAway = (): boolean => false,
): Promise<Judged> {
  const failures: string[] = []
  const figures = await observe(lab, () => work().catch((error: unknown) => failures.push(messageOf(error))), allowed)
  console.log(show(figures))
  const { held, forbidden, newcomers, restartsOfAllAgents } = figures
  const away = figures.paths.find(({ name }) => isAddressAway() && name === followedPath)
  return {
    problems: [...failures, ...judge(figures)],
    figures: {
      longestGapMs: Math.max(...judgedPaths(figures).flatMap((path) => (path === away ? [] : path.longestGap.ms))),
      ...(away && { addressGapMs: away.longestGap.ms }),
      restartsOfAllAgents,
      controlGapMs: controlGapMs(figures),
      openConnections: sum(held.map(({ connections }) => connections)),
      ended: held.flatMap(({ name, lost }) => lost.map(() => name)),
      forbiddenAttempts: sum(forbidden.map(({ attempts }) => attempts)),
      forbiddenThrough: sum(forbidden.map(({ gotThrough }) => gotThrough)),
      longestOpenNewPodMs: Math.max(...newcomers.map(({ lastOpenAfterMs }) => lastOpenAfterMs ?? 0)),
    },
  }
}

/** Whether a stage, or its rollback, was restarting agents when the pod began to run. */
export const startedInRestart =
  (operator: Operator) =>
  ({ runningAt }: Newcomer): boolean => {
    const atMs = Date.parse(runningAt ?? '')
    const restarts = stepsOf(operator, atMs).filter(({ id }) => /-agents-\d+$/.test(id))
    return (
      restarts.some(({ fromMs, untilMs }) => fromMs <= atMs && atMs <= untilMs) ||
      /(?<!commit|kube-proxy-off)-agents-back$/.test(undoneAt(operator, atMs) ?? '')
    )
  }

/** Whether the minute still lasts in which, by the plan's own words, Cilium may drop the packets of new pods. */
export function followsK3sRestart(operator: Operator, plan: string, nowMs: number): boolean {
  const isAnnounced = plan.replaceAll(/\s+/g, ' ').includes('For a minute after each restart of K3s')
  const restartedMs = lastWorkMs(operator, /^(kube-proxy|servicelb)-off-(servers|agents)(-back)?$/)
  return isAnnounced && restartedMs !== null && nowMs - restartedMs <= 60_000
}

/** One for each address family. They are kept in the operator's folder, for a look after a failure. */
export async function recordings(lab: Lab, { home }: Operator, stop: string): Promise<Recording[]> {
  const all: Recording[] = []
  for (const ipv6 of lab.isDualStack ? [false, true] : [false]) all.push(await record(lab, { ipv6 }))
  writeFileSync(join(home, `matrix-${stop}.json`), JSON.stringify(all))
  return all
}

/** flannel's tunnel for IPv6 is too small, and which large packets it loses differs between two recordings on it. */
const isChanceOfFlannel = ({ cluster }: Recording, { cell }: Difference): boolean =>
  cluster.isIpv6 && !cluster.hasCilium && cell.size !== 'small' && !isFromPod(cell)

/**
 * The pod with that policy has started on Cilium, and keeps its /32 after a rollback. portmap masquerades only the clients in a pod's
 * own subnet (docs/after-the-move.md#moved-pods).
 */
const isOfOwnSubnet = ({ cluster }: Recording, { cell, before, after }: Difference): boolean =>
  !cluster.hasCilium &&
  cell.from === 'pod on the same node' &&
  cell.to === 'host port' &&
  cell.policy === 'ingress allows' &&
  after.fate === before.fate &&
  after.source === 'the client'

/** @param plan what `migrate plan` printed. It must have named every cell that differs from flannel's */
export function asOnFlannel(flannel: readonly Recording[], now: readonly Recording[], plan: string): Judged {
  const compared = flannel.flatMap((before, at) => {
    const after = now[at]
    if (after === undefined) return []
    const { named, unnamed } = compare(before, after, plan)
    const judged = {
      named,
      unnamed: unnamed.filter((one) => !isChanceOfFlannel(after, one) && !isOfOwnSubnet(after, one)),
    }
    return { judged, differing: [...named.values()].flat().length + unnamed.length }
  })
  return {
    problems: compared.flatMap(({ judged }) => (judged.unnamed.length > 0 ? showCells(judged) : [])),
    figures: {
      cells: sum(now.map(({ cluster }) => cellsOf(cluster).length)),
      cellsDiffering: sum(compared.map(({ differing }) => differing)),
      cellsUnnamed: sum(compared.map(({ judged }) => judged.unnamed.length)),
    },
  }
}

/** @param script prints what should not be on a node */
export async function nothingOnNodes(lab: Lab, script: (node: string) => Promise<string>): Promise<Judged> {
  const found = await Promise.all(lab.nodes.map(async ({ name }) => [name, (await script(name)).trim()]))
  return { problems: found.flatMap(([name, left]) => (left ? `${name} still has:\n${left}` : [])) }
}

/** @param pattern of links and rules that no node should have */
export const leftovers = (lab: Lab, pattern: string) => (): Promise<Judged> =>
  nothingOnNodes(lab, (node) => onNode(lab, node, `{ ip -o link; ${allRules}; } | grep -E '${pattern}' || :`))

export const ofFlannel = '^[0-9]+: (flannel|cni0)|KUBE-ROUTER|FLANNEL'

export const routesOf = async (lab: Lab): Promise<string> =>
  (
    await Promise.all(
      lab.nodes.map(({ name }) => onNode(lab, name, 'ip route; ip -6 route | grep -v ^fe80; ip rule; ip -6 rule')),
    )
  ).join('\n')
