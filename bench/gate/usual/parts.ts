/** The gate on the cluster that most people have: from `diagnose` through the move and the hand-overs, and back to flannel. */
import { join } from 'node:path'
import { exitCodes } from '../../../src/base/errors.ts'
import { run } from '../../../src/base/program.ts'
import { readPlanFile } from '../../../src/engine/plan-file.ts'
import { applyWorkload, startCluster, waitForKubeRouter } from '../../../src/lab/cluster.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import type { Scenario } from '../../../src/lab/scenarios/scenario.ts'
import type { Operator } from '../../../test/lab/support/default-k3s/operator.ts'
import { kubectl } from '../../../test/lab/support/default-k3s/ways.ts'
import { editInventory } from '../../../test/lab/support/edit-inventory.ts'
import { traces } from '../../../test/lab/support/traces.ts'
import { serveCharts } from '../day-after/flux.ts'
import type { PackedChart } from '../day-after/owner.ts'
import { usualValues } from '../destinations.ts'
import { leftovers, nothingOnNodes, ofFlannel } from '../judges.ts'
import type { Judged, PlannedPart } from '../report.ts'
import { addressGapInPreviewMs, addressGapMs, announcedIn, restartsOf } from '../restarts.ts'
import { agentsSay, type Check, initWith, resumeUntil, timeUntil } from '../way.ts'
import { installAddOns } from './add-ons.ts'
import { deployShop, lastSync, shopChart } from './argo.ts'
import { backUpDatastore, datastorePassword } from './datastore.ts'
import { renewsCertificates, toArgo, toFlux, toK3s } from './hand-over.ts'
import type { Announced } from './seen.ts'
import { shop } from './shop.ts'
import { choresWork, shopServes, watched } from './users.ts'

/** For a lab whose K3s is not started yet. */
export async function startUsual(lab: Lab, scenario: Scenario, addOns: string, chart: PackedChart): Promise<void> {
  const running = ['traefik', 'metrics-server', 'local-storage'] as const
  const cluster = { lab: lab.name, nodes: lab.nodes, fromArchives: true, running, patience: 1, say: console.log }
  await startCluster(cluster)
  await applyWorkload(cluster, scenario)
  await waitForKubeRouter(cluster)
  await installAddOns(lab, addOns)
  await serveCharts(lab, [{ name: 'cilium', ...chart }, await shopChart(lab)])
  await deployShop(lab)
  await shopServes(lab)
}

/** The README's commands up to the plan. The owner accepts no harm. */
export async function planUsual(lab: Lab, operator: Operator): Promise<void> {
  await initWith(operator, usualValues)
  const backup = join(operator.home, 'datastore.sql')
  await backUpDatastore(lab, backup)
  editInventory(operator, (inventory) => {
    for (const key of ['accept', 'flows']) inventory.delete(key)
    inventory.setIn(['k3s', 'databaseBackup'], backup)
  })
  for (const command of ['diagnose', 'baseline']) await operator.must(command, '--duration', '20s')
  await operator.must('plan', '-o', join(operator.home, 'plan.json'))
}

const nothing: Announced = { words: '', addressGapMs: 0 }
const ofCilium = /^kube-system\/(cilium|hubble|helm-install-cilium)-/
const ofBalancers = new RegExp(`${ofCilium.source}|^metallb-system/`)

export async function usualParts(lab: Lab, operator: Operator): Promise<PlannedPart[]> {
  const planFile = join(operator.home, 'plan.json')
  const { steps } = (await readPlanFile(planFile)).plan
  const synced = await lastSync(lab, shop)
  const during =
    (work: () => Promise<unknown>, mayChange: RegExp, announced = nothing): Check =>
    () =>
      watched(lab, () => work().then(() => announced), mayChange)
  const chores: Check = () => choresWork(lab)
  const notUndone: Check = async () => ({
    problems: (await lastSync(lab, shop)) === synced ? [] : ['Argo CD has undone a change to the shop'],
  })
  const verified: Check = () => operator.must('verify').then(() => ({ problems: [] }))

  const found = async (words: string): Promise<string[]> =>
    (await kubectl(lab, `get ${words} -o name`)).split('\n').filter(Boolean)
  async function stillMatching(): Promise<Judged> {
    const mode = await kubectl(
      lab,
      "-n kube-system get configmap cilium-config -o 'jsonpath={.data.policy-cidr-match-mode}'",
    )
    return { problems: mode.includes('nodes') ? [] : ['Cilium has lost policyCIDRMatchMode'] }
  }
  async function asAtTheEnd(): Promise<Judged> {
    await kubectl(lab, '-n kube-system rollout status deployment hubble-relay --timeout=10s')
    const left = await found('-n metallb-system pods')
    return { problems: left.map((pod) => `MetalLB still has ${pod}`) }
  }
  async function rollBack(): Promise<Announced> {
    const words = await operator.must('rollback', '--to', 'flannel', '--yes')
    return { words, addressGapMs: addressGapInPreviewMs(words) }
  }
  async function nothingInApi(): Promise<Judged> {
    const names = await found('-n kube-system secrets,configmaps,cronjobs,jobs,deployments,daemonsets,services')
    return { problems: names.flatMap((name) => (/\/(cilium|hubble)/.test(name) ? `the API still has ${name}` : [])) }
  }
  async function passwordKept(): Promise<Judged> {
    const { code, stdout } = await run(['grep', '-rl', datastorePassword, operator.home, '--exclude-dir=backups'])
    return { problems: code === 1 ? [] : [`the datastore's password is in: ${stdout}`] }
  }

  const stages = restartsOf(steps).map(({ stages, steps: own }, at, all): PlannedPart => {
    const [isLast, last] = [at === all.length - 1, stages.at(-1) ?? '']
    const work = () => (isLast ? operator.must('resume', '--yes') : resumeUntil({ operator }, last))
    const announced = { words: announcedIn(own), addressGapMs: addressGapMs(own) }
    const agents: Check = () => agentsSay({ lab }, [/Network: Tunnel.*Host: BPF/, /Hubble:\s+Ok/])
    const atEnd = [agents, asAtTheEnd, chores, notUndone, stillMatching, verified]
    return {
      id: `stage-${stages[0]}`,
      title: stages.join(', '),
      stages,
      checks: [during(work, ofBalancers, announced), timeUntil({ operator }, last), ...(isLast ? atEnd : [])],
    }
  })
  const toTrial = () => operator.ends(exitCodes.stopped, ['run', planFile, '--until', 'trial', '--yes'])
  const commit = () => resumeUntil({ operator }, 'move')
  const noPod = /^$/
  return [
    { id: 'trial', title: 'to the trial', stages: ['move'], checks: [during(toTrial, noPod), chores, notUndone] },
    {
      id: 'commit',
      title: 'the commit',
      stages: ['move'],
      checks: [during(commit, ofCilium), timeUntil({ operator }, 'move'), leftovers(lab, ofFlannel), chores, notUndone],
    },
    ...stages,
    {
      id: 'argo',
      title: 'the hand-over to Argo CD',
      checks: [during(() => toArgo(lab, operator), noPod), () => renewsCertificates(lab), verified],
    },
    {
      id: 'flux',
      title: 'the hand-over to Flux, and back to K3s',
      checks: [during(() => toFlux(lab, operator).then(() => toK3s(lab, operator)), noPod)],
    },
    {
      id: 'rollback',
      title: 'the rollback to flannel',
      checks: [
        () => watched(lab, rollBack, ofCilium),
        chores,
        notUndone,
        () => nothingOnNodes(lab, (node) => traces(lab, node)),
        nothingInApi,
        passwordKept,
      ],
    },
  ]
}
