import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { script } from '../../../src/access/ssh/run.ts'
import { shellFile } from '../../../src/base/shell-file.ts'
import { dryPackets } from '../../../src/cluster/in-place/dry-run.ts'
import { trialFacts } from '../../support/kept-facts.ts'
import { describeOnNodes, makeCluster } from './support/cluster.ts'
import { startPod } from './support/pods.ts'
import { balance, open, proxy, service } from './support/traffic.ts'

const tryRelease = shellFile(import.meta.url, '../../../src/cluster/in-place/try-release.sh')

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
    .map(({ name, by, frame }) => `${name} ${by} ${frame.toString('base64')}`)
    .join('\n')
  const attempt = (text = tryRelease, front = `${service.address}:${service.port}`) => {
    const { argv, stdin } = script('try-release', text, [front, packets])
    return node.run(argv, stdin)
  }
  async function tried(...args) {
    expect(await attempt(...args)).toMatchObject({ code: 0 })
    return (await node.sh('grep -v ^- /var/lib/cni-migrate/handover/tried')).trim().split('\n')
  }
  const table = () => node.sh('bpftool map dump pinned /sys/fs/bpf/tc/globals/cilium_ct4_global')
  return { cluster, node, client, server, attempt, tried, table }
}

function changed(from: string, to: string) {
  expect(tryRelease).toContain(from)
  return tryRelease.replace(from, to)
}

describeOnNodes('what is tried of a release', () => {
  test('one that fits passes and keeps no entry; each way not to fit is noticed', async () => {
    const { node, client, attempt, tried, table } = await adopted()
    expect(await tried()).toEqual(['table same', 'filters first', 'from-node passed', 'forbidden dropped'])
    expect(await table()).not.toContain('c0 00 02 07')

    const otherLayouts = [
      ['little(0, 8) little(backend, 8)', 'little(backend, 8) little(0, 8)', 'differs'],
      ['big(service) " " big(0)', 'big(0) " " big(service)', 'differs'],
      ['big(port(second)) " " big(port(first))', 'big(port(first)) " " big(port(second))', 'differs'],
      ['little(0, 12)', 'little(0, 20)', 'refused'],
    ]
    for (const [from, to, result] of otherLayouts)
      expect(await tried(changed(from, to)), to).toContain(`table ${result}`)
    expect(await tried(tryRelease, '10.43.9.9:443')).toContain('table services-unread')
    expect(await tried(changed('\\0\\14\\0', '\\0\\15\\0'))).toContain('from-node dropped')

    await node.sh(`tc filter delete dev ${client.lxc} ingress pref 1`)
    expect(await tried()).toEqual(['table same', 'filters behind'])

    await node.agent.stop()
    expect(await attempt()).toMatchObject({ code: 1, stderr: expect.stringContaining('agent does not run') })
  })

  test('a switch writes nothing into a table that differs, also with a keeper that a rollback has brought back', async () => {
    const { cluster, node, client, server, tried, table } = await adopted()
    const found = await tried(changed('little(0, 8) little(backend, 8)', 'little(backend, 8) little(0, 8)'))
    await node.sh('rm /var/lib/cni-migrate/handover/tried')
    await node.tell(...node.commands.standBy('flannel'), found.toReversed().join('\n'))
    await open(client, server)
    const before = await table()
    await cluster.switchTo('cilium')
    expect(await table()).toBe(before)
    await open(client, server)
  })
})
