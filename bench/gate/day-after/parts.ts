/** The gate with `--day-after`: what the owner does with a cluster once its move has finished. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { waitUntil } from '../../../src/lab/host.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { cutPower } from '../../../src/lab/power-cut.ts'
import { app, policy } from '../../../src/lab/scenarios/manifests.ts'
import type { Operator } from '../../../test/lab/support/default-k3s/operator.ts'
import { kubectl } from '../../../test/lab/support/default-k3s/ways.ts'
import { serverOf } from '../../../test/lab/support/lab-access.ts'
import { listPods, type Pod } from '../../in-place/api.ts'
import type { Figures } from '../../in-place/figures.ts'
import { noticed, unannounced } from '../../in-place/judge.ts'
import { observe } from '../../in-place/observe.ts'
import { addWorkload, applyAndWait, fewestPods, isNewcomer, space } from '../../in-place/workload.ts'
import { probed } from '../judges.ts'
import type { Judged, PlannedPart } from '../report.ts'
import { agentProblems, endpointsRestored } from './agents.ts'
import { objectsChanged, objectsSchema, podsChanged } from './changes.ts'
import { exportChecks } from './exports.ts'
import { installFlux, withFlux } from './flux.ts'
import { addLatecomer, joinCluster, uplinkProblems, withJoiner, withoutJoiner } from './new-node.ts'
import { helmRelease, ownFile, type PackedChart, takeFromK3s, withHelm } from './owner.ts'

interface Day {
  /** With the node that joins. */
  whole: Lab
  operator: Operator
  chart: PackedChart
  next: PackedChart
  /** The file that installs Flux. Without it, helm takes the release. */
  flux: string | undefined
}

/** How long the probe watches a cluster to which nothing is done. */
const watchMs = 10_000

/** Those that run, but for the ones that the probe replaces. */
async function lastingPods(lab: Lab): Promise<Pod[]> {
  const pods = (await listPods(lab))?.items
  if (pods === undefined) throw new Error('no server answers')
  return pods.filter((pod) => pod.isRunning && !pod.isEnding && !isNewcomer(pod.app))
}

/** @returns the pods on flannel */
export async function prepareDay({ whole, operator }: Day): Promise<Pod[]> {
  const lab = withoutJoiner(whole)
  writeFileSync(join(operator.home, ownFile), helmRelease(lab, operator.ciliumVersion))
  await Promise.all([operator.init({ podCidr: 'keep', valuesFile: ownFile }), addWorkload(lab, fewestPods)])
  return (await lastingPods(lab)).filter((pod) => !pod.isOnHostNetwork)
}

async function handOver(lab: Lab, { operator, chart, next, flux }: Day): Promise<Judged> {
  if (flux) await installFlux(lab, flux, [chart, next])
  const objects = async () =>
    objectsSchema.parse(JSON.parse(await kubectl(lab, '-n kube-system get daemonset,deployment,service -o json')))
  const settings = async () =>
    objectsSchema.parse({
      items: [JSON.parse(await kubectl(lab, '-n kube-system get configmap cilium-config -o json'))],
    })
  const look = async () => new Map([...(await objects()), ...(await settings())])
  const [podsBefore, objectsBefore] = [await lastingPods(lab), await look()]
  const work = async () => {
    await takeFromK3s(lab, operator)
    await (flux ? withFlux : withHelm)(lab, operator, chart)
    await pause(watchMs)
  }
  const seen = await probed(lab, work, noticed)
  const ofK3s = (await kubectl(lab, '-n kube-system get helmchart,job -o name')).match(/^.*cilium$/gm) ?? []
  return {
    ...seen,
    problems: [
      ...seen.problems,
      ...podsChanged(podsBefore, await lastingPods(lab)),
      ...objectsChanged(objectsBefore, await look()),
      ...ofK3s.map((name) => `K3s still has ${name}`),
    ],
  }
}

function upgrade(lab: Lab, { operator, next, flux }: Day, moved: readonly Pod[]): Promise<Judged> {
  let restoredMs = Number.POSITIVE_INFINITY
  const work = async () => {
    await (flux ? withFlux : withHelm)(lab, operator, next)
    // helm is content while two agents are not ready.
    await kubectl(lab, '-n kube-system rollout status daemonset/cilium --timeout=300s')
    await endpointsRestored(lab, moved)
    restoredMs = Date.now()
    await pause(watchMs)
  }
  const judge = (figures: Figures) =>
    unannounced(figures, '', ({ runningAt }) => Date.parse(runningAt ?? '') < restoredMs)
  return probed(lab, work, judge)
}

/** The old agent's programs would enforce the old policies too. Only the new agent can bring a new one. */
async function newPolicyHolds(lab: Lab, moved: readonly Pod[]): Promise<Judged> {
  const [from, to] = ['talker', 'listener'].map((name) => moved.find((pod) => pod.app === name))
  const connect = `nc -w 2 ${to?.address} 8080 </dev/null && echo open || echo closed`
  const argv = ['k3s', 'kubectl', '-n', space, 'exec', from?.name ?? '', '--', 'sh', '-c', connect] as const
  const until = (state: 'open' | 'closed') =>
    waitUntil(
      { waitingFor: () => `the moved pod ${to?.name} to be ${state}`, timeoutMs: 30_000, everyMs: 500 },
      async () => (await lab.exec(serverOf(lab), argv)).stdout.trim() === state || undefined,
    )
  await until('open')
  await applyAndWait(lab, [policy(space, 'later', { podSelector: app('listener'), policyTypes: ['Ingress'] })])
  await until('closed')
  await kubectl(lab, `-n ${space} delete networkpolicy later`)
  await until('open')
  return { problems: [] }
}

/** portmap must find the rules that it wrote for flannel, or they keep the port from the next pod. */
async function hostPortPassesOn(lab: Lab): Promise<Judged> {
  await kubectl(lab, `-n ${space} delete pod -l app=door`)
  await addWorkload(lab, fewestPods)
  // It begins only when every path works.
  await observe(lab, async () => {})
  return { problems: [] }
}

/** @param moved the pods that ran on flannel */
export function dayParts(day: Day, moved: readonly Pod[]): PlannedPart[] {
  const { whole, operator, next } = day
  const [lab, grown] = [withoutJoiner(whole), withJoiner(whole)]
  const agentsRun = (version: string, on: Lab) => async () => ({ problems: await agentProblems(on, version) })
  const stillMoved = async () => ({
    problems: podsChanged(moved, await lastingPods(lab)),
    figures: { movedPods: moved.length },
  })
  const allWorks = [
    () => probed(grown, () => pause(watchMs), noticed),
    agentsRun(next.version, grown),
    async () => ({ problems: await uplinkProblems(whole) }),
  ]
  async function move(): Promise<Judged> {
    const said = await operator.must('run', '--yes')
    return { problems: said.includes('the run is finished') ? [] : [`the run did not finish:\n${said.slice(-3_000)}`] }
  }
  async function addPods(): Promise<Judged> {
    await Promise.all([addWorkload(grown, fewestPods), addLatecomer(whole)])
    return { problems: [] }
  }
  async function boot(): Promise<Judged> {
    const startedMs = Date.now()
    await cutPower(whole, console.log)
    return { problems: [], figures: { backAfterMs: Date.now() - startedMs } }
  }

  return [
    { id: 'move', title: 'the move, to its end', checks: [move, agentsRun(operator.ciliumVersion, lab)] },
    { id: 'export', title: 'export, after changes by others', checks: exportChecks(lab, operator, day.chart.path) },
    { id: 'hand-over', title: `from K3s to ${day.flux ? 'Flux' : 'helm'}`, checks: [() => handOver(lab, day)] },
    {
      id: 'upgrade',
      title: 'the upgrade',
      checks: [
        () => upgrade(lab, day, moved),
        agentsRun(next.version, lab),
        stillMoved,
        () => newPolicyHolds(lab, moved),
        () => hostPortPassesOn(lab),
      ],
    },
    { id: 'join', title: 'a node joins', checks: [() => probed(lab, () => joinCluster(whole), noticed)] },
    { id: 'new-node', title: 'with pods on that node', checks: [addPods, ...allWorks] },
    { id: 'power-cut', title: 'after the power cut', checks: [boot, ...allWorks] },
  ]
}
