import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { dryPackets } from '../../../src/moves/in-place/dry-run.ts'
import { trialFacts } from '../../support/kept-facts.ts'
import { describeOnNodes, makeCluster } from './support/cluster.ts'
import { standin } from './support/host.ts'
import { startPod } from './support/pods.ts'
import { balance, open, proxy, service } from './support/traffic.ts'

/** Two adopted pods on one node. The stand-in's datapath closes every port but one, and the facts have a policy for that. */
async function adopted() {
  const cluster = await makeCluster()
  const [node] = cluster.nodes
  const [client, server] = [await startPod(node, 'client'), await startPod(node, 'server')]
  await proxy(cluster, server)
  await cluster.adopt()
  await balance(cluster, server, client)
  const facts = trialFacts()
  facts.kube.pods = [client, server].map(({ name, address }) => ({
    ...facts.kube.pods[0],
    name,
    node: node.name,
    ip: address,
    labels: { name },
  }))
  const spec = policySpecSchema.parse({ podSelector: { matchLabels: { name: 'server' } } })
  facts.kube.policies = [{ namespace: 'shop', name: 'closed', spec }]
  const packets = dryPackets(facts, node.name, node.router, 20_000)
  const attempt = (apiService = `${service.address}:${service.port}`) =>
    node.attempt(['try-release', { apiService, packets }])
  /** From now on, what cilium-dbg prints goes through this script of sed. */
  const misread = async (script: string) =>
    node.must(
      ['nsenter', '--mount', '--target', `${await node.agent.call('pid')}`, 'tee', '/usr/local/sbin/cilium-dbg'],
      `#!/bin/sh\nsh ${standin}/cilium/cilium-dbg.sh "$@" | sed '${script}'`,
    )
  async function tried(...args) {
    expect(await attempt(...args)).toMatchObject({ code: 0 })
    return (await node.sh('grep -v ^- /var/lib/cni-migrate/handover/tried')).trim().split('\n')
  }
  const table = () => node.sh('bpftool map dump pinned /sys/fs/bpf/tc/globals/cilium_ct4_global')
  return { cluster, node, client, server, attempt, misread, tried, table }
}

describeOnNodes('what is tried of a release', () => {
  test('one that fits passes and keeps no entry; each way not to fit is noticed', async () => {
    const { node, client, attempt, misread, tried, table } = await adopted()
    expect(await tried()).toEqual(['table same', 'filters first', 'from-node passed', 'forbidden dropped'])
    expect(await table()).not.toContain('c0 00 02 07')

    const otherLayouts = [
      ['s/ BackendID=[0-9]*/ BackendID=0/', 'differs'],
      ['s/ RevNAT=[0-9]*/ RevNAT=0/', 'differs'],
      ['s/:40000 -> \\(.*\\):80 /:80 -> \\1:40000 /', 'differs'],
      ['s/ expires=[0-9]*/ expires=0/', 'differs'],
      ['s/ (\\([0-9]*\\)) (1)$/ (\\11) (1)/', 'services-unread'],
      ['', 'same'],
    ]
    for (const [script, result] of otherLayouts) {
      await misread(script)
      expect(await tried(), script).toContain(`table ${result}`)
    }
    expect(await tried('10.43.9.9:443')).toContain('table services-unread')

    const pinned = '/sys/fs/bpf/tc/globals/cilium_ct4_global_v2'
    await node.sh(`bpftool map create ${pinned} type hash key 18 value 56 entries 9 name newer`)
    expect(await tried()).toContain('table refused')
    await node.sh(`rm ${pinned}`)

    // As a release that knows the node by another mark.
    await node.sh(
      `tc filter replace dev cilium_host egress protocol all pref 2 handle 1 bpf da pinned /sys/fs/bpf/cilium/programs/cil_from_container`,
    )
    expect(await tried()).toContain('from-node dropped')

    await node.sh(`tc filter delete dev ${client.lxc} ingress pref 1`)
    expect(await tried()).toEqual(['table same', 'filters behind'])

    await node.agent.stop()
    expect(await attempt()).toMatchObject({ code: 1, stderr: expect.stringContaining('agent does not answer') })
  })

  test('a switch writes nothing into a table that differs, also with a keeper that a rollback has brought back', async () => {
    const { cluster, node, client, server, misread, tried, table } = await adopted()
    await misread('s/ BackendID=[0-9]*/ BackendID=0/')
    const found = await tried()
    await node.sh('rm /var/lib/cni-migrate/handover/tried')
    await node.tell(...node.commands.standBy('flannel', {}, found.toReversed().join('\n')))
    await open(client, server)
    const before = await table()
    await cluster.switchTo('cilium')
    expect(await table()).toBe(before)
    await open(client, server)
  })

  test("a pod's largest packet is tried through the tunnel, and a small one through flannel", async () => {
    const cluster = await makeCluster()
    const [n0, n1] = cluster.nodes
    await cluster.installCilium()
    const tunnels = async () => (await n0.tell('look')).tunnels
    expect(await tunnels()).toEqual([{ peer: '10.42.1.1', result: 'passed' }])
    await n1.sh('ip link set eth0 mtu 1400')
    expect(await tunnels()).toMatchObject([{ result: 'stuck' }])
    await n1.sh('ip link set eth0 down')
    expect(await tunnels()).toMatchObject([{ result: 'unknown' }])
  })
})
