/** The program stays on a node from one command of an evening to the next. Each command that uses it restarts its timer. */
import { nullIfFailed } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Node } from '../ssh/node.ts'
import { script, succeeded, withRun } from '../ssh/run.ts'
import { withDigests } from './request.ts'

const stayScript = withDigests(shellFile(import.meta.url, './stay.sh'))
const stayingMs = 15_000

/** The same node. Nothing waits for the renewal: without it, the program is sent once more at worst. */
export function staying(node: Node): Node {
  let isRenewed = false
  return withRun(node, async (command) => {
    const outcome = await node.run(command)
    if (isRenewed || !command.needsProgram || !succeeded(outcome)) return outcome
    isRenewed = true
    node.run({ ...script('stay', stayScript, []), mode: 'read', timeoutMs: stayingMs }).catch(nullIfFailed)
    return outcome
  })
}
