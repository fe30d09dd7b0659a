/** What carries packets while an agent starts (docs/facts/stages.md#while-an-agent-starts). */
import { mustWrite, script } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { World } from '../steps/world.ts'

const meanwhileScript = shellFile(import.meta.url, './meanwhile.sh')

export async function meanwhile(world: World, node: string, args: readonly string[]): Promise<void> {
  await mustWrite(world.nodes.get(node), script('meanwhile', meanwhileScript, args), 60_000)
}
