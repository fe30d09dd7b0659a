/** `ping` and `ip` are mocks, so no packet is sent. */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'

test('a machine that answers a ping, or only ARP, has its address', () => {
  const bin = mkdtempSync(join(tmpdir(), 'pool-'))
  onTestFinished(() => rmSync(bin, { recursive: true }))
  const neighbours = [
    '2 dev eth0 lladdr 2:0:0:0:0:2 REACHABLE',
    '3 dev eth0 FAILED',
    '30 dev eth0 lladdr 2:0:0:0:0:3 REACHABLE',
  ]
  const programs = { ping: '[ "$5" = 192.0.2.1 ]', ip: neighbours.map((line) => `echo 192.0.2.${line}`).join('\n') }
  for (const [name, text] of Object.entries(programs))
    writeFileSync(join(bin, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  const addresses = [1, 2, 3].map((last) => `192.0.2.${last}`)
  const env = { PATH: `${bin}:${process.env.PATH}` }
  expect(execFileSync('sh', ['src/changes/load-balancer/ask-pool.sh', ...addresses], { env, encoding: 'utf8' })).toBe(
    '192.0.2.1\n192.0.2.2\ndone\n',
  )
})
