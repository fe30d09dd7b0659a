import { expect, test } from 'vitest'
import { openNodes } from '../../src/access/nodes.ts'
import { createRedactor } from '../../src/access/ssh/secrets.ts'

test('a machine without an ssh program is told so once', async () => {
  const notes: string[] = []
  // The wrong key ends each attempt before a connection is made.
  const hosts = ['n1', 'n2'].map((name) => ({ name, address: '127.0.0.1', ssh: { hostKey: 'ssh-ed25519 AAAA' } }))
  const environment = { home: '/nonexistent', user: 'me', ssh: '/nonexistent/ssh' }
  const note = (text: string) => notes.push(text)
  const nodes = openNodes(
    { nodes: hosts },
    { secrets: {}, redactor: createRedactor(), mode: 'read', environment, note },
  )
  for (const name of nodes.names) await expect(nodes.get(name).reconnect()).rejects.toThrow('not a public key')
  expect(notes).toEqual([expect.stringContaining('was not read')])
})
