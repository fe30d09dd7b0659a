/** What carries packets while an agent starts (docs/facts/stages.md#while-an-agent-starts). */
import { mustRun, script } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Operation } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import { onRollback } from '../steps/on-rollback.ts'
import type { World } from '../steps/world.ts'
import { needsDevices } from '../values/devices.ts'
import { isOn, type Values } from '../values/paths.ts'
import { valueAt } from '../values/value-checks.ts'

const meanwhileScript = shellFile(import.meta.url, './meanwhile.sh')

async function run(world: World, node: string, args: readonly string[]): Promise<void> {
  await mustRun(world.nodes.get(node), {
    ...script('meanwhile', meanwhileScript, args),
    mode: 'write',
    timeoutMs: 60_000,
  })
}

interface Masquerade {
  isThere: boolean
  /** The pod range. */
  pods: string
  /** Packets to this range keep their source. */
  notTo: string
}

const set = (world: World, node: string, { isThere, pods, notTo }: Masquerade) =>
  run(world, node, ['masquerade', isThere ? 'add' : 'delete', pods, notTo])

/** The script looks whether the rule is there, so this is always a change. */
export const masqueradeMeanwhile: Operation<Facts, World, Masquerade, Masquerade> = {
  name: 'stage.masquerade',
  reads: [],
  diff: (_facts, _target, wanted) => wanted,
  predict: (facts) => facts,
  fingerprint: (change) => ({ ...change }),
  render: ({ isThere, pods, notTo }) => ({
    summary: `${isThere ? 'add' : 'delete'} the rule in nat POSTROUTING that masquerades packets from ${pods}, except to ${notTo}`,
  }),
  apply: (world, target, change) => set(world, target, change),
  verify: async () => {},
  undo: {
    how: 'delete the rule again, or add it again if this step deleted it',
    run: (world, target, change) => set(world, target, { ...change, isThere: !change.isThere }),
  },
}

export const routesMeanwhile = (what: 'add' | 'delete') =>
  onRollback({
    name: `stage.routes-${what}`,
    reads: [],
    note: () => null,
    how:
      what === 'add'
        ? "copy the routes to other nodes' pods into the routing table 198, and look there first"
        : 'delete the routing table 198 and its rule',
    run: (world, target) => run(world, target, ['routes', what]),
  })

export const devicesFreed = onRollback({
  name: 'stage.devices-freed',
  reads: [],
  note: () => null,
  how: "take the programs that serve Services off the node's devices, so that kube-proxy gets what comes from outside",
  run: (world, target) => run(world, target, ['devices', 'free']),
})

/** What works in the programs of devices, although the agent starts without any. */
const useDevices = ['bandwidthManager.enabled', 'forceDeviceDetection']

/** Whether a node with these values can do without Cilium's programs on its devices. Raw options may turn anything on. */
export function canFreeDevices(values: Values): boolean {
  const raw = ['extraArgs', 'extraEnv', 'extraConfig'].flatMap((path) => Object.keys(Object(valueAt(values, path))))
  return (
    raw.every((key) => key === 'cni-config') && !needsDevices(values) && !useDevices.some((path) => isOn(values, path))
  )
}
