import { expect, test } from 'vitest'
import { k3sFlags } from '../../../src/cluster/k3s/flags.ts'
import { nodeFactsSchema } from '../../../src/collect/families.ts'
import { factsSchema } from '../../../src/collect/schema.ts'
import { k3sStopped } from '../../../src/moves/k3s-restart/stop-start-restart.ts'
import { someFacts } from '../../support/some-facts.ts'

const node = someFacts().nodes.s1
if (!node) throw new Error('no node')
const sha256 = 'a'.repeat(64)

test('a node that reports a path with ".." is not read any further', () => {
  expect(factsSchema.safeParse(someFacts()).error?.issues).toBeUndefined()
  for (const path of ['/../../s2/files/etc/x', '/etc/..', 'etc/x', '/etc/x\0']) {
    const file = { path, type: 'file', sizeBytes: 1, mode: 0o600, text: null, sha256 }
    expect(nodeFactsSchema.shape.cni.safeParse({ files: { [path]: file } }).success, path).toBe(false)
    const k3s = { ...node.k3s, files: { [path]: { sha256, mode: 0o600, uid: 0, gid: 0, text: '' } } }
    expect(nodeFactsSchema.shape.k3s.safeParse(k3s).success, path).toBe(false)
  }
})

test("undo uses only paths, and only K3s' units", () => {
  const { undoUses: files } = k3sFlags
  expect(files?.safeParse({ files: [{ path: '/etc/rancher/k3s/config.yaml' }] }).success).toBe(true)
  expect(files?.safeParse({ files: [{ path: '/etc/rancher/../shadow' }] }).success).toBe(false)
  const { undoUses: unit } = k3sStopped
  for (const name of ['k3s', 'k3s-agent', 'k3s-edge@1']) expect(unit?.safeParse({ unit: name }).success).toBe(true)
  for (const name of ['--host=x', 'ssh', 'k3s sshd', '']) expect(unit?.safeParse({ unit: name }).success).toBe(false)
})
