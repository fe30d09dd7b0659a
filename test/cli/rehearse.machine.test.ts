import { once } from 'node:events'
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, describe, expect, test } from 'vitest'
import { run } from '../../src/base/program.ts'
import { ownCommand } from '../../src/lab/application.ts'
import { someFacts } from '../support/some-facts.ts'

const inventory = fileURLToPath(new URL('../../inventory/lab.yaml', import.meta.url))
const folder = mkdtempSync(join(tmpdir(), 'rehearse-'))
const asked: string[] = []
const mirror = createServer((request, response) => {
  asked.push(request.url ?? '')
  response.writeHead(403).end()
}).listen(0, '127.0.0.1')
await once(mirror, 'listening')
afterAll(() => {
  mirror.close()
  rmSync(folder, { recursive: true })
})

/** Each ends before a lab is made, and saves nothing. */
async function refused(versions: readonly string[], ...args: string[]) {
  const facts = { ...someFacts(), cluster: 'lab' }
  for (const [at, node] of Object.values(facts.nodes).entries()) node.k3s.version = versions[at % versions.length] ?? ''
  const file = join(folder, 'facts.json')
  writeFileSync(file, JSON.stringify(facts))
  asked.length = 0
  const address = `http://127.0.0.1:${(mirror.address() as AddressInfo).port}`
  const options = ['-i', inventory, '--facts', file, '--state-dir', folder, '--mirror', `github.com=${address}`]
  const ended = await run([...ownCommand(), 'rehearse', '--name', 'refused', ...options, ...args], {
    env: { NO_PROXY: '127.0.0.1', no_proxy: '127.0.0.1' },
  })
  expect(readdirSync(folder)).toEqual(['facts.json'])
  return ended
}

describe('migrate rehearse', () => {
  test("asks for the cluster's own K3s, and says what to give when that fails", async () => {
    const { code, stderr } = await refused(['v1.33.99+k3s7'])
    expect(asked).toEqual([expect.stringContaining('/v1.33.99%2Bk3s7/sha256sum-')])
    expect(code).toBe(1)
    expect(stderr).toMatch(
      /^error: K3s v1\.33\.99\+k3s7 .* not downloaded: .*403\n.*--k3s FILE --images DIR --chart FILE/m,
    )
  })

  test.each([
    [['v1.33.1+k3s1', 'v1.34.4+k3s1'], [], 'Choose one of them: --k3s VERSION'],
    [['v1.34.4+own'], [], '--k3s FILE --images DIR'],
    [['v1.34.4+k3s1'], ['--servers', '5'], 'the cluster has only 3'],
    [['v1.34.4+k3s1'], ['--runbook', 'stuck-pods'], 'nothing to rehearse'],
  ])('of %j with %j is refused before a download', async (versions, args, text) => {
    const { code, stderr } = await refused(versions, ...args)
    expect(stderr).toContain(text)
    expect({ code, asked }).toEqual({ code: 2, asked: [] })
  })
})
