import { takeLocks } from '../engine/lock.ts'
import { processInterrupts } from '../engine/operator.ts'
import { controlledTest, lockName, resumeLeft } from '../evidence/diagnosis/controlled-test.ts'
import { diagnose } from '../evidence/diagnosis/diagnose.ts'
import type { Inventory } from '../inventory/schema.ts'
import { controlledTestReport, controlledTestText, stageText } from '../report/controlled-test-report.ts'
import { diagnosisText } from '../report/diagnosis-text.ts'
import { type Connections, locksForTest, systemClock } from '../run/connections.ts'
import { type CommonOptions, printResult } from './call.ts'
import type { WatchFlags } from './options.ts'
import { openForTest } from './session.ts'
import { watch } from './watching.ts'

/** Resumes the CronJobs that a killed test left suspended. */
export async function resumeCronJobs(inventory: Inventory, { json, terminal }: CommonOptions): Promise<void> {
  await using cluster = openForTest(inventory, terminal)
  const locks = await takeLocks(await locksForTest(inventory, cluster, lockName))
  try {
    const names = await resumeLeft(cluster.kube, serversOf(inventory, cluster))
    printResult(json, { kind: 'restored', cronJobs: names }, () => [stageText({ stage: 'resumed', names })])
  } finally {
    await locks.release()
  }
}

const serversOf = (inventory: Inventory, { nodes }: Connections) =>
  inventory.nodes.filter(({ role }) => role === 'server').map(({ name }) => nodes.get(name))

/** Watches, suspends the CronJobs, watches again, and prints the comparison. */
export async function testWithout(
  cronJobs: readonly string[],
  inventory: Inventory,
  options: CommonOptions,
  flags: WatchFlags & { for: number },
): Promise<void> {
  using interrupts = processInterrupts(process)
  await using cluster = openForTest(inventory, options.terminal)
  const locks = await takeLocks(await locksForTest(inventory, cluster, lockName))
  try {
    const result = await controlledTest({
      kube: cluster.kube,
      servers: serversOf(inventory, cluster),
      clock: systemClock,
      cronJobs,
      forMs: flags.for,
      watch: (again) => watch(inventory, options, again ? { ...flags, duration: flags.for } : flags, { again }),
      stop: interrupts.stop,
      onStage: (stage) => {
        if (!options.json) process.stderr.write(`${stageText(stage)}\n`)
      },
    })
    printResult(options.json, controlledTestReport(result), () => [
      ...diagnosisText(diagnose(result.before), options.terminal),
      '',
      ...controlledTestText(result, options.terminal),
    ])
  } finally {
    await locks.release()
  }
}
