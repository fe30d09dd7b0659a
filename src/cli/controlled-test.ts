import type { KubeApi } from '../access/kube/api.ts'
import type { Node } from '../access/ssh/node.ts'
import { takeLocks } from '../engine/lock.ts'
import { processInterrupts } from '../engine/operator.ts'
import { controlledTest, lockName, resumeLeft } from '../evidence/diagnosis/controlled-test.ts'
import { diagnose } from '../evidence/diagnosis/diagnose.ts'
import type { Inventory } from '../inventory/schema.ts'
import { controlledTestReport, controlledTestText, stageText } from '../report/controlled-test-report.ts'
import { diagnosisText } from '../report/diagnosis-text.ts'
import { connect, locksForTest, systemClock } from '../run/connections.ts'
import { type CommonOptions, printResult } from './call.ts'
import type { WatchFlags } from './options.ts'
import { personAt, type Terminal } from './terminal.ts'
import { watch } from './watching.ts'

/** Calls `work` with the cluster locked. It may suspend CronJobs, and set a timer on the servers. */
async function locked(
  inventory: Inventory,
  terminal: Terminal,
  work: (kube: KubeApi, servers: Node[]) => Promise<void>,
) {
  await using cluster = connect(inventory, personAt(terminal), 'change')
  const locks = await takeLocks(await locksForTest(inventory, cluster, lockName))
  const servers = inventory.nodes.filter(({ role }) => role === 'server').map(({ name }) => cluster.nodes.get(name))
  await work(cluster.kube, servers).finally(() => locks.release())
}

/** Resumes the CronJobs that a killed test left suspended. */
export const resumeCronJobs = (inventory: Inventory, { json, terminal }: CommonOptions): Promise<void> =>
  locked(inventory, terminal, async (kube, servers) => {
    const names = await resumeLeft(kube, servers)
    printResult(json, { kind: 'restored', cronJobs: names }, () => [stageText({ stage: 'resumed', names })])
  })

/** Watches, suspends the CronJobs, watches again, and prints the comparison. */
export async function testWithout(
  cronJobs: readonly string[],
  inventory: Inventory,
  options: CommonOptions,
  flags: WatchFlags & { for: number },
): Promise<void> {
  using interrupts = processInterrupts(process)
  await locked(inventory, options.terminal, async (kube, servers) => {
    const result = await controlledTest({
      kube,
      servers,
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
  })
}
