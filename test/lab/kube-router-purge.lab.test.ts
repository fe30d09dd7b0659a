import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import type { Lab } from '../../src/lab/lab.ts'
import { sampleOrAll } from '../support/all-cases.ts'
import { type ClusterState, expectState, settledState } from './support/cluster-state.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { kubeconfigOf, onNode } from './support/lab-access.ts'
import { migrate, mustMigrate } from './support/migrate.ts'
import { everyNodeReady } from './support/nodes-ready.ts'
import { acceptOpenPolicies } from './support/open-policies.ts'
import { expectPlanted, plant } from './support/planted.ts'

/** k3s#7244: the policy controller is switched off, and its rules stay. */
const name = 'purge'
const runbook = ['--runbook', 'kube-router-purge']
let lab: Lab
let planted: Record<string, string[]>
let frozen: ClusterState

beforeAll(async () => {
  lab = await quietLab({ name, servers: 1, agents: 1 })
  planted = await plant(lab)
})
afterAll(() => takeDown(name))

const leftOn = (node: string) =>
  onNode(lab, node, 'iptables-save | grep -Ec "^:(KUBE-ROUTER-(INPUT|FORWARD|OUTPUT)|KUBE-POD-FW-|KUBE-NWPLCY-)" || :')

/** `migrate` of somebody whose ssh configuration knows the nodes. */
async function asOwner(args: readonly string[], knownHosts = `${lab.stateDir}/known_hosts`) {
  const home = join(lab.stateDir, 'ssh')
  mkdirSync(home, { recursive: true, mode: 0o700 })
  const settings = [`IdentityFile ${lab.stateDir}/id_ed25519`, `UserKnownHostsFile ${knownHosts}`]
  writeFileSync(join(home, 'config'), ['Host *', ...settings, ''].join('\n  '))
  const inItsPlace = 'mkdir -p ~/.ssh; mount --bind "$0" ~/.ssh; exec migrate "$@"'
  return await lab.run(['unshare', '--mount', 'sh', '-euc', inItsPlace, home, ...args])
}

/** What `init` takes, by the file that it stands in. */
async function sources(address: string): Promise<Record<string, string>> {
  const [k3sAnsible, k0sctl] = [
    { k3s_cluster: { children: { server: { hosts: { [address]: {} } } }, vars: { ansible_user: 'root' } } },
    { kind: 'Cluster', spec: { hosts: [{ role: 'controller', ssh: { address, user: 'root', port: 22 } }] } },
  ]
  return {
    'k3s.yaml': (await kubeconfigOf(lab)).replace('127.0.0.1', address),
    'hosts.ini': `[node]\n192.0.2.1\n[master]\n${address}\n[all:vars]\nansible_user=root\n`,
    'inventory.yml': stringify(k3sAnsible),
    'devices.json': JSON.stringify([{ hostname: 's1', ip: address }]),
    'k0sctl.yaml': stringify(k0sctl),
  }
}

test('one server, a kubeconfig or the list of another program is enough for an inventory that preflight works with', async () => {
  const address = lab.nodes[0]?.address ?? ''
  const files = await sources(address)
  for (const [file, text] of Object.entries(files)) writeFileSync(join(lab.stateDir, file), text)
  // test/inventory/init/source.test.ts reads each format.
  const names = sampleOrAll(['k3s.yaml', 'hosts.ini'], Object.keys(files))
  const tried = new Set<string>()
  for (const [index, from] of [address, ...names.map((file) => join(lab.stateDir, file))].entries()) {
    const inventory = join(lab.stateDir, `from-${index}/home/inventory.yaml`)
    expect(await asOwner(['init', from, '-i', inventory]), from).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/s1 .*ssh works.*a1 .*ssh works.*Wrote/s),
    })
    // What follows depends on the inventory, so once is enough for sources that give the same one.
    const content = JSON.stringify(parse(readFileSync(inventory, 'utf8')))
    if (tried.has(content)) continue
    tried.add(content)
    expect(await asOwner(['init', from, '-i', inventory]), from).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('It was not changed'),
    })
    expect(await asOwner(['preflight', '-i', inventory]), from).toMatchObject({ code: 0 })
  }
  const unknown = await asOwner(['init', address, '-i', join(lab.stateDir, 'none.yaml')], '/dev/null')
  expect(unknown).toMatchObject({
    code: 3,
    stderr: expect.stringMatching(/host key .* is unknown.*next: compare that fingerprint/s),
  })
})

test('while K3s runs the policy controller, the run is refused and says what to do instead', async () => {
  const { code, stderr } = await migrate(lab, ['run', '--yes', ...runbook])
  expect(code).toBe(3)
  expect(stderr).toMatch(/s1: kube-router's rules are unused\n +Found: K3s runs its policy controller.*migrate plan/s)
})

test('removes the frozen rules, and changes nothing else', async () => {
  for (const { name: node, role } of lab.nodes) {
    const off =
      role === 'server' ? "echo 'disable-network-policy: true' >/etc/rancher/k3s/config.yaml.d/50-off.yaml; " : ''
    await onNode(
      lab,
      node,
      `mkdir -p /etc/rancher/k3s/config.yaml.d; ${off}systemctl restart k3s${role === 'agent' ? '-agent' : ''}`,
    )
  }
  await everyNodeReady(lab, 's1')
  frozen = await settledState(lab)
  for (const { name: node } of lab.nodes) expect(Number(await leftOn(node)), node).toBeGreaterThan(10)

  const refused = await migrate(lab, ['run', '--yes', ...runbook])
  expect(refused).toMatchObject({ code: 3, stderr: expect.stringContaining('policy-opens:') })
  await acceptOpenPolicies(lab)
  await mustMigrate(lab, 'run', '--yes', ...runbook)
  for (const { name: node } of lab.nodes) expect((await leftOn(node)).trim(), node).toBe('0')
  await expectPlanted(lab, planted)
  expect(await mustMigrate(lab, 'plan', ...runbook)).toMatch(/Nothing to do/)
})

test('a rollback restores the rules in their places', async () => {
  await mustMigrate(lab, 'rollback', '--yes')
  await expectState(lab, frozen)
  await expectPlanted(lab, planted)
})
