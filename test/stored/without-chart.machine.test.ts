/** The runs of 0.6.0 and 0.11.3 name a chart file that is gone, and have no copy of it. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { expect, test } from 'vitest'
import { unpack } from './samples.ts'

/** In the place of every node's sshd: it counts who comes, and says that it is no sshd. */
async function doorbell() {
  const rung = { times: 0 }
  const server = createServer((socket) => {
    rung.times += 1
    socket.on('error', () => {}).end('SSH-0.0-nobody\r\n')
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return { rung, port: (server.address() as AddressInfo).port, [Symbol.dispose]: () => void server.close() }
}

test.each([
  ['rollback', 'killed', '0.6.0-19fe9a13'],
  ['rollback', 'finished', '0.6.0-19fe9a13'],
  ['resume', 'killed', '0.6.0-19fe9a13'],
  ['rollback', 'trial', '0.11.3-318c86aa'],
  ['rollback', 'finished', '0.11.3-318c86aa'],
  ['resume', 'trial', '0.11.3-318c86aa'],
])('%s of the %s run of %s gets as far as the nodes', async (command, run, release) => {
  using sample = unpack(release)
  using nodes = await doorbell()
  const file = sample.path('inventory.yaml')
  writeFileSync(sample.path('ssh_config'), `HostName 127.0.0.1\nPort ${nodes.port}\n`, { mode: 0o600 })
  writeFileSync(file, readFileSync(file, 'utf8').replace('  user: root\n', '  user: root\n  configFile: ssh_config\n'))
  // An unfinished run's lock is of another machine.
  const lock = run === 'finished' ? null : JSON.parse(readFileSync(sample.path(`${run}/a/lock`), 'utf8'))
  const breakLock = lock === null ? [] : ['--break-lock', lock.nonce]
  const { code, stderr } = await sample.migrate(command, '--yes', '--state-dir', sample.path(run), ...breakLock)
  expect(stderr).toContain('error: node s1 could not be locked: s1: no connection to root@127.0.0.1')
  expect(code).toBe(1)
  expect(nodes.rung.times).toBeGreaterThan(1)
})
