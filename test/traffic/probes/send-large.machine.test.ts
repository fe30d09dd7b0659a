import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { askProbe } from '../../../src/traffic/probes/requests.ts'
import { localNode } from '../../access/ssh/local-node.ts'

// Seen with busybox httpd, in one attempt of five.
test('large data passes to a server that resets the connection once it has a request', async () => {
  let bytes = 0
  let hadRequest = false
  const server = createServer((socket) =>
    socket.on('data', (data) => {
      bytes += data.length
      hadRequest ||= data.includes('\n')
      if (hadRequest) socket.resetAndDestroy()
    }),
  ).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const node = localNode()
  onTestFinished(node.remove)
  const targets = [{ id: 'web', netns: '-', address: '127.0.0.1', port, kind: 'http' }]
  const [said] = (await askProbe(node, 'large-packets', { targets }, { mode: 'read', timeoutMs: 30_000 })).results
  await once(server.close(), 'close')
  expect({ said, bytes, hadRequest }).toEqual({ said: { id: 'web', result: 'passed' }, bytes: 6000, hadRequest: false })
})
