import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse, parseAllDocuments, stringify } from 'yaml'
import { addWorkload, applyAndWait, pause } from '../../bench/in-place/workload.ts'
import type { Cell } from '../../bench/matrix/cells.ts'
import { compare, show as showMatrix } from '../../bench/matrix/compare.ts'
import { record } from '../../bench/matrix/record.ts'
import { addWorkload as addMatrix, services } from '../../bench/matrix/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { mustRun } from '../../src/base/program.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import { deployment } from '../../src/lab/scenarios/manifests.ts'
import { frontDoors } from './support/default-k3s/front-door.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { expectNoPathLost } from './support/observed.ts'

// One run from flannel to a values file, killed on the way; a second one to a pool; and back to flannel. The probe of
// bench/in-place judges while it runs, and the matrix of bench/matrix at each stop. The tests go in order.
// REAL_LAB names a lab that stays afterwards. There, `-t` goes on with a later test.
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-your-cilium'
const virtualAddress = '192.168.77.5'
const pods = 16
let lab: Lab
let operator: Operator
let wanted: object

const kept = (file: string) => readFileSync(join(operator.home, file), 'utf8')
const keep = (file: string, text: string) => writeFileSync(join(operator.home, file), text)

async function addLimitedPod(): Promise<void> {
  const limited = deployment({ namespace: 'in-place', name: 'limited' }, [pause], { nodes: ['a1'] })
  const annotations = { 'kubernetes.io/egress-bandwidth': '10M', 'kubernetes.io/ingress-bandwidth': '10M' }
  Object.assign(Object(limited.spec).template.metadata, { annotations })
  await applyAndWait(lab, [limited])
}

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  lab = isThere
    ? find(name)
    : await freshLab({
        name,
        servers: 1,
        agents: 1,
        disabled: ['traefik', 'metrics-server'],
        twin: await frontDoors(),
        say: console.log,
      })
  operator = await operatorOf(lab)
  if (!operator.hasInventory()) {
    await Promise.all([addWorkload(lab, pods).then(addLimitedPod), addMatrix(lab)])
    // As kube-vip puts it there.
    await onNode(lab, 's1', `ip address replace ${virtualAddress}/32 dev eth0`)
    await operator.init({ podCidr: 'keep', valuesFile: 'values.yaml' })
  }
  // The nodes reach no registry. REAL_IMAGES may have the relay.
  const hasRelay = (await onNode(lab, 's1', 'k3s crictl images')).includes('hubble-relay')
  wanted = {
    kubeProxyReplacement: true,
    kubeProxyReplacementHealthzBindAddr: '0.0.0.0:10256',
    routingMode: 'native',
    autoDirectNodeRoutes: true,
    ipv4NativeRoutingCIDR: '10.42.0.0/16',
    ipam: { mode: 'kubernetes' },
    // The matrix calls ClusterIPs from outside, so the plan asks for the second.
    bpf: { masquerade: true, lbExternalClusterIP: true },
    loadBalancer: { algorithm: 'maglev', mode: 'dsr' },
    hubble: { relay: { enabled: hasRelay, image: { useDigest: false } } },
    envoy: { enabled: false },
    externalIPs: { enabled: true },
    operator: { replicas: 1 },
    rollOutCiliumPods: true,
    // Cilium up to 1.19.4 needs this beside a policy with an ipBlock (CVE-2026-56743).
    clustermesh: { policyDefaultLocalCluster: false },
  }
  keep('values.yaml', stringify(wanted))
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

const get = (what: string) => kubectl(lab, `-n kube-system get ${what} --ignore-not-found`)
const agentStatus = () =>
  kubectl(lab, '-n kube-system exec daemonset/cilium -c cilium-agent -- cilium-dbg status --verbose')
const limitsWhatItSends = async () =>
  /mirred .*bwp/.test(
    await onNode(lab, 'a1', 'for link in $(ls /sys/class/net); do tc filter show dev $link ingress; done'),
  )

async function expectAsOnFlannel(stop: string, plan: string, isLeftOut = (_: Cell) => false): Promise<void> {
  const recording = await record(lab)
  keep(`matrix-${stop}.json`, JSON.stringify(recording))
  const { named, unnamed: all } = compare(JSON.parse(kept('matrix-flannel.json')), recording, plan)
  const unnamed = all.filter(({ cell }) => !isLeftOut(cell))
  console.log(`${stop}: ${showMatrix({ named, unnamed })}`)
  expect.soft(unnamed.length, stop).toBe(0)
}

const until = (command: string, step: string) => operator.ends(exitCodes.stopped, [command, '--until', step, '--yes'])
const killedAt = (step: string) => operator.killedAt(`task.afterApply:${step}`, 'resume', '--yes')

test('the move takes a pod with a bandwidth limit along', async () => {
  keep('matrix-flannel.json', JSON.stringify(await record(lab)))
  keep('plan.txt', await operator.must('plan'))
  expect(kept('plan.txt')).toContain(`${virtualAddress} is on s1`)
  expect(kept('plan.txt')).not.toContain('unproved')
  expect(await limitsWhatItSends()).toBe(true)
  await until('run', 'move')
  expect(await limitsWhatItSends()).toBe(false)
})

test.each([
  ['maglev', ['services-agents-1', 'settings-portmap'], /Backend Selection:\s+Maglev/],
  ['host-routing', ['masquerading-rule-added'], /Host: BPF/],
  ['dsr-ready', ['native-routing-agents-1'], /Network: Native/],
  ['hubble', ['dsr-values'], /Mode:\s+DSR/],
])('up to the stage %s, killed on the way, the plan named every difference', async (stage, kills, status) => {
  await expectNoPathLost(lab, operator, `Up to ${stage}`, async () => {
    for (const step of kills) await killedAt(step)
    await until('resume', stage)
  })
  expect(await agentStatus()).toMatch(status)
  await expectAsOnFlannel(stage, kept('plan.txt'))
})

test('the run ends with the values, and leaves nothing of the way', async () => {
  await operator.must('resume', '--yes')
  const status = await agentStatus()
  for (const line of [/KubeProxyReplacement:\s+True/, /Masquerading:\s+BPF/, /Hubble:\s+Ok/])
    expect(status).toMatch(line)
  for (const node of lab.nodes)
    expect(await onNode(lab, node.name, 'ip -o link; iptables-save')).not.toMatch(
      /flannel|cilium_vxlan|KUBE-SERVICES|CNI-DN|cni-migrate/,
    )
})

/** helm makes new certificates each time that it can't read those of the cluster. */
const objectsOf = (manifest: string) =>
  parseAllDocuments(manifest)
    .flatMap((document) => document.toJS() ?? [])
    .map((object) => (object.kind === 'Secret' ? { ...object, data: Object.keys(object.data) } : object))

test('helm template with the exported values gives what is installed', async () => {
  const [folder, { cilium }] = [
    join(operator.home, 'exported'),
    parse(readFileSync(join(operator.home, 'inventory.yaml'), 'utf8')),
  ]
  await operator.must('export', folder)
  const values = join(folder, 'values.yaml')
  expect(parse(readFileSync(values, 'utf8'))).toMatchObject(wanted)
  expect(readFileSync(values, 'utf8')).not.toMatch(
    /cni-migrate|cbr0|portmap|tunnelPort|MTU|devices|OnDelete|egressGateway/,
  )

  const version = JSON.parse(await kubectl(lab, 'version -o json')).serverVersion.gitVersion
  const rendered = objectsOf(
    await mustRun([
      'helm',
      'template',
      'cilium',
      cilium.chart.path,
      '-n',
      'kube-system',
      '--kube-version',
      version,
      '-f',
      values,
    ]),
  )
  const record = await get("secret -l owner=helm,name=cilium,status=deployed -o 'jsonpath={.items[0].data.release}'")
  const release = JSON.parse(gunzipSync(Buffer.from(Buffer.from(record, 'base64').toString(), 'base64')).toString())
  expect(rendered).toEqual(objectsOf(release.manifest))
  const config = rendered.find(({ metadata }) => metadata.name === 'cilium-config')
  expect(JSON.parse(await get('configmap cilium-config -o json')).data).toEqual(config.data)
  expect(await operator.must('plan')).toMatch(/nothing to do/i)
})

test('a second run leaves ServiceLB for a pool, and its rollback brings ServiceLB back', async () => {
  const inventory = kept('inventory.yaml')
  const { cilium, ...rest } = parse(inventory)
  const local = services.flatMap(({ name, kind }) => (kind === 'local' ? name : [])).join(' ')
  const setType = (type: string) => kubectl(lab, `-n matrix patch service ${local} -p '{"spec":{"type":"${type}"}}'`)
  const atNodes = ["LoadBalancer, pod's node", 'LoadBalancer, other node']
  const addresses = () => kubectl(lab, "-n web get service shop -o 'jsonpath={.status.loadBalancer.ingress[*].ip}'")
  keep(
    'inventory.yaml',
    stringify({ ...rest, cilium: { ...cilium, loadBalancerPool: '192.168.77.240-192.168.77.250' } }),
  )
  keep('values.yaml', stringify({ ...wanted, l2announcements: { enabled: true } }))
  try {
    // Cilium may announce an address from a node that has no pod of its Service.
    expect((await operator.migrate(['preflight'])).said).toMatch(/has\s+externalTrafficPolicy:\s+Local/)
    await setType('NodePort')
    const plan = kept('plan.txt') + (await operator.must('plan'))
    await expectNoPathLost(lab, operator, 'To the pool', () => operator.must('run', '--yes'), atNodes)
    expect(await addresses()).toMatch(/^192\.168\.77\.24\d$/)
    await expectAsOnFlannel('pool', plan, ({ to, traffic }) => to === 'LoadBalancer' && traffic === 'Local')
    await expectNoPathLost(lab, operator, 'Back to ServiceLB', () => operator.must('rollback', '--yes'), atNodes)
    expect(await addresses()).toBe(lab.nodes.map(({ address }) => address).join(' '))
  } finally {
    keep('inventory.yaml', inventory)
    keep('values.yaml', stringify(wanted))
    await setType('LoadBalancer')
  }
  await addMatrix(lab)
})

test('from the end it rolls back to flannel, also a pod with a host port that started without portmap', async () => {
  await kubectl(lab, '-n in-place delete pod -l app=door')
  await addWorkload(lab, pods)
  const rollBack = async () => expect(await operator.must('rollback', '--yes')).toContain("host ports and ServiceLB's")
  await expectNoPathLost(
    lab,
    operator,
    'The rollback from the end',
    rollBack,
    [],
    ['host port', "LoadBalancer, pod's node", 'LoadBalancer, other node'],
  )
  for (const node of lab.nodes)
    expect(await onNode(lab, node.name, 'ip -o link; ip rule; iptables-save')).not.toMatch(
      /(?<!-)lxc|cilium|CILIUM|lookup 198|cni-migrate/,
    )
  expect(await limitsWhatItSends()).toBe(true)
  await expectAsOnFlannel('rollback', '')
})
