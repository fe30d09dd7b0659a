import { expect, test } from 'vitest'
import { CommandFailedError, UnknownOutcomeError } from '../../../src/access/ssh/errors.ts'
import type { Node, Outcome } from '../../../src/access/ssh/node.ts'
import { mustRemove } from '../../../src/access/ssh/run.ts'

const command = { argv: ['ip', 'link', 'delete', 'cni0'], mode: 'write', timeoutMs: 1 } as const
const failed: Outcome = { kind: 'exited', code: 1, stdout: '', stderr: 'Cannot find device', durationMs: 1 }
const lost: Outcome = { kind: 'unknown', reason: 'connection lost', stdout: '', stderr: '', durationMs: 1 }
const removing = (outcome: Outcome, isLeft: boolean) =>
  mustRemove({ name: 's1', run: async () => outcome } as unknown as Node, command, async () => isLeft)

test('a failure counts only if something is left', async () => {
  await removing(failed, false)
  await expect(removing(failed, true)).rejects.toThrow(CommandFailedError)
})

test('a lost connection stays in doubt, whatever is left', async () => {
  await expect(removing(lost, false)).rejects.toThrow(UnknownOutcomeError)
})
