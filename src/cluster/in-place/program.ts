import { mustWrite, script } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { World } from '../steps/world.ts'

export const program = shellFile(import.meta.url, './node/main.sh')

/**
 * Runs a command of node/main.sh.
 * @returns the last line that it printed
 */
export async function tell(
  { nodes }: Pick<World, 'nodes'>,
  node: string,
  command: readonly string[],
  timeoutMs: number,
): Promise<string> {
  const { stdout } = await mustWrite(nodes.get(node), script('handover', program, command), timeoutMs)
  return stdout.trimEnd().split('\n').at(-1) ?? ''
}
