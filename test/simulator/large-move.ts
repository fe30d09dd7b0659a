/** One simulated move in place, in a process of its own. bench/scale/main.ts has the method. Prints its figures as JSON. */
import { mkdtempDisposableSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Figures } from '../../bench/scale/main.ts'
import { readDurations } from '../../bench/scale/real-run.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { readPlanFile, writePlanFile } from '../../src/engine/plan-file.ts'
import { takesMs } from '../../src/report/plan-summary.ts'
import { plainRenderer } from '../../src/report/renderer.ts'
import { type Base, inventoryOf, planNow } from './base.ts'
import { inPlace } from './campaign.ts'
import { makeLargeCluster } from './cluster/large.ts'
import { MeteredSimulation } from './metered.ts'
import { withSteps } from './mutants.ts'
import { journalBytes } from './operator/disk.ts'
import { type Alter, arrive } from './play.ts'

const real = readDurations()
/** The real cluster had no work for these steps. */
const alike = {
  'cilium-on-the-rest': 'cilium-on-the-lifeboat',
  'etcd-snapshot': 'sqlite-backup',
  'fresh-etcd-snapshot': 'fresh-sqlite-backup',
}
for (const [stepId, model] of Object.entries(alike)) real.taskMs[stepId] ??= real.taskMs[model]

const scenario = { ...inPlace, agents: Number(process.argv[2]) }
const state = makeLargeCluster(scenario, { agent: real.agentMs })
const simulation = new MeteredSimulation(state, { bitsPerSecond: 50e6, roundTripMs: 30, commandMs: real.commandMs })
const inventory = inventoryOf(scenario)
const steps: Figures['steps'] = {}
let screenLines = 0

/** No task and no check is quicker than it was on the real cluster. */
const asSlowAsReal: Alter = (context) => {
  const { clock, journal } = context
  const notBefore = (atMs: number) => clock.sleep(Math.max(0, atMs - clock.nowMs()))
  let checkpointMs = clock.nowMs()
  let counted = { ...simulation.counts }
  const append: typeof journal.append = async (line) => {
    const { kind, stepId } = JSON.parse(Buffer.from(line).toString())
    const dueMs = checkpointMs + (real.beforeMs[stepId] ?? 0)
    if ((kind === 'intent' || kind === 'checkpoint') && dueMs > clock.nowMs()) await notBefore(dueMs)
    await journal.append(line)
    if (kind !== 'checkpoint') return
    const { commands, requests } = simulation.counts
    steps[stepId] = {
      ms: clock.nowMs() - checkpointMs,
      commands: commands - counted.commands,
      requests: requests - counted.requests,
    }
    counted = { ...simulation.counts }
    checkpointMs = clock.nowMs()
  }
  return withSteps({ ...context, journal: { ...journal, append } }, (step) => {
    if (step.kind !== 'change') return step
    const { operation } = step
    const beganMs = new Map<string, number>()
    const apply: typeof operation.apply = (world, target, ...rest) => {
      beganMs.set(target, clock.nowMs())
      return operation.apply(world, target, ...rest)
    }
    const verify: typeof operation.verify = async (world, target, ...rest) => {
      await operation.verify(world, target, ...rest)
      await notBefore((beganMs.get(target) ?? 0) + (real.taskMs[step.id] ?? 0))
    }
    return { ...step, operation: { ...operation, apply, verify } }
  })
}

/** The screen is a log. The simulated disk is in memory, so it does not get the copies of the nodes' rules. */
const asOnALaptop: Alter = (context) => {
  const { backups } = context.world
  const put: typeof backups.put = async (target, name, bytes) => {
    if (!/\.(rules|save)$/.test(name)) await backups.put(target, name, bytes)
  }
  const { handle } = plainRenderer(() => void screenLines++, context.clock.nowMs)
  return { ...context, emit: handle, world: { ...context.world, backups: { ...backups, put } } }
}

const cpuMs = () => (process.cpuUsage().user + process.cpuUsage().system) / 1000
const [beganMs, cpuBeforeMs, clusterBytes] = [state.nowMs, cpuMs(), process.memoryUsage.rss()]

/** Through its file, as `plan -o` and `run` have it. */
async function planned(): Promise<{ base: Base; planBytes: number }> {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'scale-'))
  const file = join(folder.path, 'plan.json')
  await writePlanFile(file, await planNow(simulation, inventory, 'k3s-flannel-to-cilium-in-place', {}))
  const { plan, facts } = await readPlanFile(file)
  const blocker = plan.findings.find(isBlocking)
  if (blocker) throw new Error(`the plan is blocked: ${blocker.detail}`)
  const run = { inventory, plan, facts: facts as Base['run']['facts'], runId: 'run' }
  return { base: { scenario, simulation, run }, planBytes: statSync(file).size }
}

const { base, planBytes } = await planned()
const plannedMs = state.nowMs
const end = await arrive(simulation, base, 'forward', undefined, (context) =>
  asOnALaptop(asSlowAsReal(context, simulation), simulation),
)
if (end !== 'arrived') throw new Error(end)

const figures: Figures = {
  agents: scenario.agents,
  pods: state.pods.length,
  planMs: plannedMs - beganMs,
  runMs: state.nowMs - plannedMs,
  estimateMs: takesMs(base.run.plan.steps),
  steps,
  operatorMs: cpuMs() - cpuBeforeMs - simulation.worldMs,
  simulatorMs: simulation.worldMs,
  mostBytes: process.resourceUsage().maxRSS * 1024,
  clusterBytes,
  ...simulation.counts,
  planBytes,
  journalBytes: journalBytes(simulation.disk).length,
  screenLines,
}
console.log(JSON.stringify(figures))
