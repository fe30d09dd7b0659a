import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { expect, test } from 'vitest'
import { mustRun } from '../../../src/base/program.ts'
import { shellFile } from '../../../src/base/shell-file.ts'

const script = shellFile(import.meta.url, '../../../src/cluster/probes/send-large.sh')

// Seen with busybox httpd, in one attempt of five. After a reset, the kernel no longer tells what had arrived.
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
  const said = await mustRun(['bash', '-c', script], { stdin: `web\t-\t127.0.0.1\t${port}\n` })
  await once(server.close(), 'close')
  expect({ said, bytes, hadRequest }).toEqual({ said: 'web\tpassed\n', bytes: 6000, hadRequest: false })
})
