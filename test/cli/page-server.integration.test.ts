import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { servePage } from '../../src/cli/page-server.ts'

let server: Awaited<ReturnType<typeof servePage>>
let url: URL
beforeAll(async () => {
  server = await servePage(() => '<p>secret</p>')
  url = new URL(server.address)
})
afterAll(() => server.close())

async function ask(path: string, { method = 'GET', host = url.host } = {}): Promise<IncomingMessage> {
  const sent = request({ hostname: url.hostname, port: url.port, path, method, headers: { host } }).end()
  const [answer] = await once(sent, 'response')
  return answer
}

test('the address leads to the page, on loopback only', async () => {
  expect(url.hostname).toBe('127.0.0.1')
  const answer = await ask(url.pathname)
  expect([answer.statusCode, String(await answer.toArray())]).toEqual([200, '<p>secret</p>'])
})

test('everything else is not found', async () => {
  const other = url.pathname.replace(/.$/, (last) => (last === '0' ? '1' : '0'))
  const answers = [
    await ask('/'),
    await ask(other),
    await ask(`${other}/changes`),
    await ask(`${url.pathname}/../../etc/passwd`),
    await ask(`${url.pathname}?`),
    await ask(url.pathname, { method: 'POST' }),
    // Another site whose name leads to this machine.
    await ask(url.pathname, { host: `rebound.example:${url.port}` }),
    await ask(url.pathname, { host: 'localhost' }),
  ]
  expect(answers.map(({ statusCode }) => statusCode)).toEqual(answers.map(() => 404))
  for (const answer of answers) expect(await answer.toArray()).toEqual([])
})

test('an open page gets every change, then the end. Then nobody is served', async () => {
  const own = await servePage(() => '')
  const changes = await fetch(`${own.address}/changes`)
  own.send('one\n')
  own.send('two')
  await own.close()
  expect(await changes.text()).toBe('data: "one\\n"\n\ndata: "two"\n\nevent: end\ndata:\n\n')
  await expect(fetch(own.address)).rejects.toThrow('fetch failed')
})
