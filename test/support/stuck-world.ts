import type { TaskContext } from '../../src/engine/model.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import type { World } from '../../src/model/steps/world.ts'
import { readStuck } from '../../src/rollback/recovery/stuck/read.ts'
import { memoryBackups } from './memory-backups.ts'
import { someFacts } from './some-facts.ts'
import type { StuckApi } from './stuck-api.ts'

/** Facts of a cluster with this API. On every node containerd answers, and no container runs. */
export async function stuckFacts(api: StuckApi): Promise<Facts> {
  const facts = someFacts()
  for (const node of Object.values(facts.nodes)) node.containers = []
  return { ...facts, stuck: await readStuck(api.kube) }
}

/** A world with only the API and backups. Its clock jumps ahead when somebody waits. */
export function stuckWorld(api: StuckApi, look: () => Promise<Facts> = () => stuckFacts(api)) {
  const backups = memoryBackups()
  let nowMs = 0
  const world = {
    kube: api.kube,
    look,
    backups,
    clock: {
      nowMs: () => nowMs,
      sleep: async (ms: number) => {
        nowMs += ms
      },
    },
  } as unknown as World
  const ending = new AbortController()
  const task = {
    runId: 'r',
    signal: ending.signal,
    remainingMs: () => 1_000,
    say: () => undefined,
  } as unknown as TaskContext
  return { world, task, kept: backups.kept, ending, nowMs: () => nowMs }
}
