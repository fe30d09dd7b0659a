/** What carries packets while an agent starts (docs/facts/stages.md#while-an-agent-starts). */
import { mustRun, script } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { World } from '../steps/world.ts'

const meanwhileScript = shellFile(import.meta.url, './meanwhile.sh')

export async function meanwhile(world: World, node: string, args: readonly string[]): Promise<void> {
  await mustRun(world.nodes.get(node), {
    ...script('meanwhile', meanwhileScript, args),
    mode: 'write',
    timeoutMs: 60_000,
  })
}
