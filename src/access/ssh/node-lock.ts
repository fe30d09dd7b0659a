import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { type LockOwner, type LockPlace, lockOwnerSchema } from '../../engine/lock.ts'
import type { Command, Node } from './node.ts'
import { mustRun, script } from './run.ts'
import { stateFolder } from './state-folder.ts'

const timeoutMs = 15_000

const acquireScript = shellFile(import.meta.url, './take-lock.sh')
const swapScript = shellFile(import.meta.url, './swap-lock.sh')
const releaseScript = shellFile(import.meta.url, './release-lock.sh')
const inspectScript = `cat "$1/lock/owner" 2>/dev/null || echo free`

/**
 * The lock on a node. It stops a second operator, also one on another machine.
 * @param mayBeUnreachable the node may be unreachable when the run begins. It is locked before the run changes it.
 */
export function nodeLock(node: Node, mayBeUnreachable = false): LockPlace {
  const parse = (text: string): LockOwner => {
    try {
      return lockOwnerSchema.parse(JSON.parse(text))
    } catch (error) {
      throw new FailedError(
        `${node.name}: ${stateFolder}/lock/owner was not written by migrate`,
        {
          host: node.name,
          next: `make sure that no migration runs, then remove the lock on ${node.name}: rm -r ${stateFolder}/lock`,
        },
        error,
      )
    }
  }
  const ask = async (mode: Command['mode'], name: string, text: string, ...args: string[]): Promise<string> =>
    (await mustRun(node, { ...script(name, text, [stateFolder, ...args]), mode, timeoutMs })).stdout.trim()
  const ownerText = (owner: LockOwner): string => JSON.stringify(lockOwnerSchema.parse(owner))
  return {
    name: `node ${node.name}`,
    target: node.name,
    mayBeUnreachable,
    async acquire(owner) {
      const said = await ask('write', 'take-lock', acquireScript, ownerText(owner))
      return said === 'taken' ? said : parse(said)
    },
    swap: async (nonce, owner) => (await ask('write', 'swap-lock', swapScript, nonce, ownerText(owner))) === 'swapped',
    async release(nonce) {
      await ask('write', 'release-lock', releaseScript, nonce)
    },
    async inspect() {
      const said = await ask('read', 'inspect-lock', inspectScript)
      return said === 'free' ? null : parse(said)
    },
  }
}
