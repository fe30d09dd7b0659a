import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { type LockOwner, type LockPlace, lockOwnerSchema } from '../../engine/lock.ts'
import type { Node } from './node.ts'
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
  return {
    name: `node ${node.name}`,
    target: node.name,
    mayBeUnreachable,
    async acquire(owner) {
      const command = script('take-lock', acquireScript, [stateFolder, JSON.stringify(lockOwnerSchema.parse(owner))])
      const { stdout } = await mustRun(node, { ...command, mode: 'write', timeoutMs })
      return stdout.trim() === 'taken' ? 'taken' : parse(stdout)
    },
    async swap(nonce, owner) {
      const command = script('swap-lock', swapScript, [
        stateFolder,
        nonce,
        JSON.stringify(lockOwnerSchema.parse(owner)),
      ])
      const { stdout } = await mustRun(node, { ...command, mode: 'write', timeoutMs })
      return stdout.trim() === 'swapped'
    },
    async release(nonce) {
      const command = script('release-lock', releaseScript, [stateFolder, nonce])
      await mustRun(node, { ...command, mode: 'write', timeoutMs })
    },
    async inspect() {
      const command = script('inspect-lock', inspectScript, [stateFolder])
      const { stdout } = await mustRun(node, { ...command, mode: 'read', timeoutMs })
      return stdout.trim() === 'free' ? null : parse(stdout)
    },
  }
}
