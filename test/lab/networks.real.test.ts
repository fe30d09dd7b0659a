import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parseDocument, stringify } from 'yaml'
import { addWorkload, ports } from '../../bench/in-place/workload.ts'
import { isFromPod } from '../../bench/matrix/cells.ts'
import { compare, show } from '../../bench/matrix/compare.ts'
import { record } from '../../bench/matrix/record.ts'
import { addWorkload as addMatrix } from '../../bench/matrix/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { run } from '../../src/base/program.ts'
import { waitUntil } from '../../src/lab/host.ts'
import { find, type Lab, list, power } from '../../src/lab/lab.ts'
import { macOf, namespaceOf } from '../../src/lab/layout.ts'
import { hasWireguard } from '../../src/lab/pod-network.ts'
import { namespace } from '../../src/lab/scenarios/manifests.ts'
import { addVm } from '../../src/lab/vm/choice.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { expectNoPathLost, expectUnnoticed, observed } from './support/observed.ts'
import { traces } from './support/traces.ts'

// The move in place on K3s' other networks. The tests of each go in order: choose one network with `-t`.
// With REAL_KEEP, its lab stays afterwards, and is used again.
const { REAL_KEEP } = process.env
const conntrack = '/var/lib/rancher/k3s/data/current/bin/conntrack'
const networks = {
  'host-gw': { flannelBackend: 'host-gw' },
  wireguard: { flannelBackend: 'wireguard-native', ...(!(await hasWireguard()) && { vm: addVm('all') }) },
  'dual-stack': { dualStack: true },
}

const laterValues = {
  kubeProxyReplacement: true,
  // The matrix calls ClusterIPs from outside, so the plan asks for the second.
  bpf: { masquerade: true, lbExternalClusterIP: true },
  envoy: { enabled: false },
}
/** host-gw has it from the start, and WireGuard needs its tunnel. */
const nativeRouting = {
  routingMode: 'native',
  autoDirectNodeRoutes: true,
  ipv4NativeRoutingCIDR: '10.42.0.0/16',
  ipv6NativeRoutingCIDR: 'fd00:42::/56',
}

async function tapWire({ name, nodes }: Lab) {
  const addresses = nodes.map(({ address }) => address)
  const script = [join(import.meta.dirname, 'support/wiretap.py'), 's1', ...addresses.map(macOf), ...addresses]
  const tap = spawn('nsenter', [`--net=/run/netns/${namespaceOf(name, 'bridge')}`, 'python3', ...script])
  await once(tap.stdout, 'readable')
  const said = text(tap.stdout)
  return async () => {
    tap.stdin.end()
    return JSON.parse(await said)
  }
}

describe.each(Object.entries(networks))('%s', (kind, network) => {
  const name = `real-${kind}`
  let lab: Lab
  let operator: Operator
  let endTap: Awaited<ReturnType<typeof tapWire>>
  const kept = (file: string) => join(operator.home, file)
  const families = () => (lab.isDualStack ? [false, true] : [false])
  const routes = () => onNode(lab, 'a1', 'ip route; ip -6 route | grep -v ^fe80; ip rule; ip -6 rule')

  beforeAll(async () => {
    const isThere = REAL_KEEP && list().some((one) => one.name === name && one.complete)
    const shape = { name, servers: 1, agents: 1, disabled: ['traefik', 'metrics-server', 'local-storage'] }
    const twin = { summary: kind, minNodes: 2, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
    lab = isThere ? find(name) : await freshLab({ ...shape, ...network, twin, say: console.log })
    await Promise.all([addWorkload(lab, 16), addMatrix(lab)])
    operator = await operatorOf(lab)
    // Cilium up to 1.19.4 needs this beside a policy with an ipBlock (CVE-2026-56743).
    const values = { clustermesh: { policyDefaultLocalCluster: false } }
    if (!operator.hasInventory()) await operator.init({ podCidr: 'keep', values })
    endTap = await tapWire(lab)
  })
  afterAll(async () => {
    await endTap?.()
    if (!REAL_KEEP) await takeDown(name)
  })

  async function expectAsOnFlannel(stop: string, plan = readFileSync(kept('plan.txt'), 'utf8')): Promise<void> {
    for (const ipv6 of families()) {
      const now = await record(lab, { ipv6 })
      writeFileSync(kept(`matrix-${stop}-${ipv6}.json`), JSON.stringify(now))
      const comparison = compare(JSON.parse(readFileSync(kept(`matrix-${ipv6}.json`), 'utf8')), now, plan)
      console.log(`${stop}, IPv${ipv6 ? 6 : 4}: ${show(comparison)}`)
      // In these, two recordings on flannel differ too, by up to two cells: docs/measurements.md#other-networks
      const isChancy = ({ cell }) => ipv6 && !now.cluster.hasCilium && cell.size !== 'small' && !isFromPod(cell)
      expect.soft(comparison.unnamed.filter((one) => !isChancy(one)).length, stop).toBe(0)
      expect.soft(comparison.unnamed.length, stop).toBeLessThanOrEqual(2)
    }
  }

  async function expectAsBefore(): Promise<void> {
    for (const { name } of lab.nodes) expect.soft(await traces(lab, name)).toBe('')
    expect.soft(await routes()).toBe(readFileSync(kept('routes.txt'), 'utf8'))
  }

  test('is planned, and recorded on flannel', async () => {
    writeFileSync(kept('plan.txt'), await operator.must('plan'))
    writeFileSync(kept('routes.txt'), await routes())
    for (const ipv6 of families()) {
      const recording = await record(lab, { ipv6 })
      writeFileSync(kept(`matrix-${ipv6}.json`), JSON.stringify(recording))
      // A workload that does not work would compare as equal, too.
      const fates = Object.values(recording.cells).map(({ fate }) => fate)
      expect(fates.filter((fate) => fate.startsWith('arrives')).length).toBeGreaterThan(fates.length / 3)
    }
  })

  test('is killed and resumed up to the trial, unnoticed', async () => {
    await expectUnnoticed(lab, 'To the trial', async () => {
      await operator.killedAt('task.afterApply:adopt', 'run', '--yes')
      await operator.ends(exitCodes.stopped, ['resume', '--until', 'trial', '--yes'])
    })
  })

  test.runIf(kind === 'wireguard')('no private key is in a file of the run', async () => {
    const keys = await onNode(
      lab,
      's1',
      'cat /run/flannel/wgkey; echo; base64 $(find /run/cilium /var/lib/cilium -name cilium_wg0.key 2>/dev/null)',
    )
    expect(keys.trim().split('\n')).toHaveLength(2)
    expect((await run(['grep', '-rlFf', '-', operator.home], { stdin: keys.trim() })).code).toBe(1)
  })

  test('a node that boots in the trial comes back on Cilium', async () => {
    await observed(lab, 'A boot in the trial', async () => {
      await power(name, 'a1', 'off')
      await power(name, 'a1', 'on')
      await waitUntil({ waitingFor: () => 'pods on a1', timeoutMs: 300_000, everyMs: 2_000 }, async () =>
        Number(await onNode(lab, 'a1', 'ip -o link | grep -c lxc || :')) > 15 ? true : undefined,
      )
      await kubectl(lab, 'wait -A --for=condition=Available deployments --all --timeout=300s')
      await operator.ends(exitCodes.stopped, ['resume', '--until', 'trial-holds', '--yes'])
    })
    // conntrack keeps the attempts that failed for two minutes, and a client that takes such a port again loses its first SYN.
    const failed = () => onNode(lab, 'a1', `${conntrack} -L -p tcp --state SYN_SENT --dport ${ports.node}`)
    await expect.poll(failed, { timeout: 150_000, interval: 3_000 }).toBe('')
  })

  test('comes back from the trial unnoticed', async () => {
    await expectUnnoticed(lab, 'The rollback from the trial', () => operator.must('rollback', '--yes'))
    await expectAsBefore()
  })

  test('moves, and comes back from the end, unnoticed', async () => {
    // As the plan says, for pods that start while K3s restarts.
    const withRestarts = { newPodsWait: kind === 'host-gw' }
    await expectUnnoticed(lab, 'The move', () => operator.must('run', '--yes'), withRestarts)
    const links = await onNode(lab, 'a1', 'ip -brief link')
    expect.soft(links).not.toMatch(/^(flannel|cni0)/m)
    expect.soft(links.includes('cilium_vxlan')).toBe(kind !== 'host-gw')
    // Only flannel's routes to other nodes have no protocol.
    expect.soft(await routes()).not.toMatch(/^(10\.42|fd00:42)\S* via (?!.* proto kernel)/m)
    await expectAsOnFlannel('move')
    await expectUnnoticed(lab, 'The rollback from the end', () => operator.must('rollback', '--yes'), withRestarts)
    await expectAsBefore()
    await expectAsOnFlannel('rollback', '')
  })

  test('goes through the later stages', async () => {
    writeFileSync(kept('values.yaml'), stringify({ ...laterValues, ...(lab.isDualStack && nativeRouting) }))
    const inventory = parseDocument(readFileSync(kept('inventory.yaml'), 'utf8'))
    inventory.setIn(['cilium', 'valuesFile'], 'values.yaml')
    writeFileSync(kept('inventory.yaml'), String(inventory))
    const plan = await operator.must('plan')
    await operator.ends(exitCodes.stopped, ['run', '--until', 'move', '--yes'])
    await expectNoPathLost(lab, operator, 'The later stages', () => operator.must('resume', '--yes'))
    const status = await kubectl(lab, '-n kube-system exec daemonset/cilium -c cilium-agent -- cilium-dbg status')
    expect.soft(status).toMatch(/KubeProxyReplacement:\s+True/)
    expect.soft(status).toMatch(kind === 'wireguard' ? /Network: Tunnel.*Host: BPF/ : /Network: Native.*Host: BPF/)
    await expectAsOnFlannel('stages', plan)
  })

  test('comes back from the later stages, also a pod with a host port that started without portmap', async () => {
    await kubectl(lab, '-n in-place delete pod -l app=door')
    await addWorkload(lab, 16)
    const announced = kind === 'wireguard' ? ['LoadBalancer, other node'] : []
    const rollBack = async () => {
      const said = await operator.must('rollback', '--yes')
      expect.soft(said.includes('LoadBalancer addresses on each node in turn')).toBe(announced.length > 0)
    }
    await expectNoPathLost(lab, operator, 'The rollback from the stages', rollBack, [], announced)
    await expectAsBefore()
    await expectAsOnFlannel('rollback-from-stages', '')
  })

  test("the wire shows the pods' payload, unless flannel had WireGuard", async () => {
    const { frames, marked, missed } = await endTap()
    console.log(`Between the nodes: ${frames} frames, ${marked} with the payload`)
    expect({ missed, isMarked: marked > 0 }).toEqual({ missed: 0, isMarked: kind !== 'wireguard' })
    expect(frames).toBeGreaterThan(1_000)
  })
})
