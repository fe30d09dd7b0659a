/**
 * A practice cluster that knows its operator only by a certificate, and is known only by certificates, is moved and rolled back.
 * Nothing in the inventory says so. The tests build on each other, in this order.
 */
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { mustRun } from '../../src/base/program.ts'
import { type Lab, up } from '../../src/lab/lab.ts'
import { clusterDns } from '../../src/lab/scenarios/manifests.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { migrate, mustMigrate } from './support/migrate.ts'
import { limitRate } from './support/thin-line.ts'
import { traces } from './support/traces.ts'

const name = 'certificates'
let lab: Lab

const path = (file: string) => join(lab.stateDir, file)
const onBoth = (script: string) => Promise.all(lab.nodes.map((node) => onNode(lab, node.name, script)))
const sign = (...args: string[]) => mustRun(['ssh-keygen', '-q', '-s', path('ca'), '-I', name, ...args])
const runLogs = () => globSync(path(`.migrate/${name}/runs/*/log/*`)).map((file) => readFileSync(file, 'utf8'))

beforeAll(async () => {
  await takeDown(name)
  const workload = (_nodes, images) => ({ pods: 1, objects: clusterDns(images.dns) })
  lab = await up({ name, servers: 1, agents: 1, twin: { summary: 'DNS', minNodes: 2, workload } })
  await mustRun(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', path('ca')])
  const authority = readFileSync(path('ca.pub'), 'utf8')
  await sign('-n', 'root', path('id_ed25519.pub'))
  writeFileSync(path('known_hosts'), `@cert-authority * ${authority}`)
  for (const node of lab.nodes) {
    writeFileSync(path('host.pub'), await onNode(lab, node.name, 'cat /etc/ssh/ssh_host_ed25519_key.pub'))
    await sign('-h', '-n', node.address, path('host.pub'))
    await onNode(
      lab,
      node.name,
      `set -e; cd /etc/ssh
      echo '${authority.trim()}' > ca.pub
      echo '${readFileSync(path('host-cert.pub'), 'utf8').trim()}' > host-cert.pub
      printf '%s\\n' 'AuthorizedKeysFile none' 'TrustedUserCAKeys /etc/ssh/ca.pub' 'HostCertificate /etc/ssh/host-cert.pub' > sshd_config.d/certificates.conf
      systemctl restart ssh`,
    )
  }
})
afterAll(() => takeDown(name))

const thinLine = () => limitRate(lab.operatorNamespace, 'eth0')

test("at 1 Mbit/s, the plan says how far the nodes' program is, and leaves it there", async () => {
  await using _line = await thinLine()
  const { code, stdout, stderr } = await migrate(lab, ['plan'])
  expect(code, stdout + stderr).toBe(0)
  expect(stderr).toContain('so migrate tries your ssh program')
  expect(stderr).toMatch(/sending the nodes' program to 2 nodes, [\d.]+ of [\d.]+ MB, about .* left/)
  for (const kept of await onBoth('ls /var/lib/rancher/k3s/data/cni-migrate')) expect(kept).toMatch(/^\w+\.visit\n$/)
})

test('the move needs no other upload, logs in with the certificate alone, and leaves no program', async () => {
  expect(await mustMigrate(lab, 'run', '--yes')).toContain('the run is finished')
  expect(runLogs().map((log) => log.includes('[put-program]'))).toEqual([false, false])
  for (const journal of await onBoth('journalctl -u ssh -o cat | grep ^Accepted'))
    expect(journal.trim().split('\n').at(-1)).toContain(`ID ${name}`)
  for (const left of await onBoth('ip -o link; ls /var/lib/rancher/k3s/data'))
    expect(left).not.toMatch(/flannel|cni-migrate/)
})

test('at 1 Mbit/s, the rollback sends the program again, and leaves nothing', async () => {
  await using _line = await thinLine()
  await mustMigrate(lab, 'rollback', '--yes')
  expect(runLogs().map((log) => log.match(/\[put-program\]/g)?.length)).toEqual([1, 1])
  for (const node of lab.nodes) expect(await traces(lab, node.name)).toBe('')
})
