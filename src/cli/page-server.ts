import { randomBytes, timingSafeEqual } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { finished } from 'node:stream/promises'

/**
 * One page for browsers on this machine.
 * @param page the whole page as it is now. At its address with `/changes` it gets what is sent
 */
export async function servePage(page: () => string) {
  const token = randomBytes(32).toString('hex')
  const readers = new Set<ServerResponse>()
  const server = createServer((request, response) => {
    response.setHeader('Cache-Control', 'no-store')
    response.setHeader('X-Content-Type-Options', 'nosniff')
    response.setHeader('X-Frame-Options', 'DENY')
    const [, given = '', changes] = /^\/([0-9a-f]{64})(\/changes)?$/.exec(request.url ?? '') ?? []
    if (!isForUs(request) || !isToken(given)) {
      response.writeHead(404).end()
    } else if (changes === undefined) {
      response.writeHead(200, { 'Content-Type': 'text/html; charset=utf-8' }).end(page())
    } else {
      response.writeHead(200, { 'Content-Type': 'text/event-stream' }).flushHeaders()
      readers.add(response)
      response.on('close', () => readers.delete(response))
    }
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`

  /** The name of another site may lead to this machine (DNS rebinding). Its pages must not read ours. */
  const isForUs = ({ method, headers }: IncomingMessage) => method === 'GET' && headers.host === host
  const isToken = (given: string) => given !== '' && timingSafeEqual(Buffer.from(given), Buffer.from(token))
  return {
    /** Only who has this address can read the page. */
    address: `http://${host}/${token}`,
    send(changes: string) {
      // A browser that does not read gets the next ones.
      for (const reader of readers) if (!reader.writableNeedDrain) reader.write(`data: ${JSON.stringify(changes)}\n\n`)
    },
    /** Ends when the open pages have everything. */
    async close() {
      const signal = AbortSignal.timeout(5_000)
      const ends = [...readers].map((reader) => finished(reader.end('event: end\ndata:\n\n'), { signal }))
      await Promise.allSettled(ends)
      server.close()
      server.closeAllConnections()
    },
  }
}
