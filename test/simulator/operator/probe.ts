import { pairsToFollow, targetSender } from '../../../src/evidence/outages/outage-probe.ts'
import type { OutageProbe } from '../../../src/model/steps/world.ts'
import { forgetProbe, stopProbe } from '../../../src/traffic/probes/continuous.ts'
import { type Pair, pair } from '../../../src/traffic/probes/pairs.ts'
import { measure } from '../../../src/traffic/probes/reachability.ts'
import type { Disk } from './disk.ts'
import type { OperatorProcess } from './process.ts'

const pairsFile = 'probe/pairs.json'

/** As src/evidence/outages/outage-probe.ts, with its notes on the simulated disk and nothing measured: only what it leaves on nodes counts here. */
export function simulatedProbe(process: OperatorProcess, disk: Disk, names: readonly string[]): OutageProbe {
  const { nodes } = process
  const known = (): Pair[] | null => {
    const text = disk.files[pairsFile]?.text
    return text === undefined ? null : (JSON.parse(text) as Pair[])
  }
  const sendTargets = targetSender({ ...nodes, names }, process.clock)
  return {
    async start(run, facts) {
      const chosen = pairsToFollow(facts, [])
      const working = async () => {
        const tried = await measure({ ...nodes, names }, chosen, facts)
        const ids = new Set(
          tried.filter(({ outcome }) => outcome === 'ok').map((one) => pair(one.from, one.to, one.port).id),
        )
        return chosen.filter(({ id }) => ids.has(id))
      }
      const pairs = known() ?? (await working())
      await process.act(() => {
        disk.files[pairsFile] = { text: JSON.stringify(pairs), synced: true }
      })
      await sendTargets(run, pairs, facts, 'start')
    },
    async follow(run, facts) {
      const pairs = known()
      if (pairs !== null && facts.kube.reachable) await sendTargets(run, pairs, facts, 'follow')
    },
    async stop(run) {
      const stopped = await Promise.allSettled(
        names.map(async (name) => {
          await stopProbe(nodes.get(name), run)
          await forgetProbe(nodes.get(name), run)
        }),
      )
      for (const one of stopped) if (one.status === 'rejected') throw one.reason
    },
  }
}
