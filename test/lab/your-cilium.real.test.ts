import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse, parseAllDocuments, stringify } from 'yaml'
import { isProven } from '../../bench/in-place/figures.ts'
import { observe } from '../../bench/in-place/observe.ts'
import { show } from '../../bench/in-place/show.ts'
import { addWorkload } from '../../bench/in-place/workload.ts'
import { mustRun } from '../../src/base/program.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import { frontDoors } from './support/default-k3s/front-door.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'

// From flannel to a values file, while the probe of bench/in-place judges. Each test first brings the cluster to where it
// starts, so `-t` can choose any. REAL_LAB names a lab that stays afterwards; REAL_PODS is the size of the workload, from 16.
const { REAL_LAB, REAL_PODS = '40' } = process.env
const name = REAL_LAB ?? 'real-your-cilium'
const virtualAddress = '192.168.77.5'
const stages = ['services', 'settings', 'masquerading', 'host-routing', 'native-routing', 'tunnel-off', 'hubble']
let lab: Lab
let operator: Operator
let wanted: object

const want = (values: object) => writeFileSync(join(operator.home, 'values.yaml'), stringify(values))

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  lab = isThere
    ? find(name)
    : await freshLab({ name, servers: 1, agents: 1, twin: await frontDoors(), say: console.log })
  await addWorkload(lab, Number(REAL_PODS))
  // As kube-vip puts it there.
  await onNode(lab, 's1', `ip address replace ${virtualAddress}/32 dev eth0`)
  operator = await operatorOf(lab)
  if (!operator.hasInventory()) await operator.init({ podCidr: 'keep', valuesFile: 'values.yaml' })
  // The nodes reach no registry. REAL_IMAGES may have the relay.
  const hasRelay = (await onNode(lab, 's1', 'k3s crictl images')).includes('hubble-relay')
  wanted = {
    kubeProxyReplacement: true,
    routingMode: 'native',
    autoDirectNodeRoutes: true,
    ipv4NativeRoutingCIDR: '10.42.0.0/16',
    ipam: { mode: 'kubernetes' },
    bpf: { masquerade: true },
    hubble: { relay: { enabled: hasRelay, image: { useDigest: false } } },
    envoy: { enabled: false },
    operator: { replicas: 1 },
    rollOutCiliumPods: true,
  }
  want(wanted)
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

const get = (what: string) => kubectl(lab, `-n kube-system get ${what} --ignore-not-found`)
const hasCilium = async () => (await get('daemonset cilium')) !== ''
const agentStatus = () => kubectl(lab, '-n kube-system exec daemonset/cilium -c cilium-agent -- cilium-dbg status')

async function startAt(place: 'flannel' | 'end'): Promise<void> {
  if (place === 'flannel' && (await hasCilium())) await operator.must('rollback', '--yes')
  if (place === 'end' && !(await hasCilium())) await operator.must('run', '--yes')
}

/** Cilium carries no multicast. Connections between pods stay open; the plan announces which others end. */
async function expectNoPathLost(what: string, work: () => Promise<unknown>): Promise<void> {
  const figures = await observe(lab, work)
  console.log(`${what}\n${show(figures)}`)
  const { paths, held, forbidden, newcomers, pods } = figures
  const isLost = ({ name, longestGap }) => !name.startsWith('multicast') && longestGap.ms > 2_000
  expect.soft(paths.filter(isLost)).toEqual([])
  expect.soft(forbidden.filter(({ gotThrough }) => gotThrough > 0)).toEqual([])
  expect.soft(held.filter((one) => /^(pod to pod|Service)/.test(one.name)).flatMap(({ lost }) => lost)).toEqual([])
  expect.soft(newcomers.filter((pod) => !isProven(pod))).toEqual([])
  expect.soft([...pods.addressChanged, ...pods.givenTwice]).toEqual([])
  const isCiliums = ({ what }: { what: string }) => /kube-system\/(cilium|hubble)-/.test(what)
  expect.soft([...pods.restarted, ...pods.replaced].filter((pod) => !isCiliums(pod))).toEqual([])
}

async function expectArrived(): Promise<void> {
  const status = await agentStatus()
  for (const line of [
    /KubeProxyReplacement:\s+True/,
    /Network: Native\s+Host: BPF/,
    /Masquerading:\s+BPF/,
    /Hubble:\s+Ok/,
  ])
    expect(status).toMatch(line)
  for (const node of lab.nodes)
    expect(await onNode(lab, node.name, 'ip -o link; iptables-save')).not.toMatch(
      /flannel|cilium_vxlan|KUBE-SERVICES|CNI-DN|cni-migrate/,
    )
}

test('one run leads from flannel to the values', async () => {
  await startAt('flannel')
  expect(await operator.must('preflight')).toContain(`${virtualAddress} is on s1`)
  await expectNoPathLost('The run', () => operator.must('run', '--yes'))
  await expectArrived()
})

/** helm makes new certificates each time that it can't read those of the cluster. */
const objectsOf = (manifest: string) =>
  parseAllDocuments(manifest)
    .flatMap((document) => document.toJS() ?? [])
    .map((object) => (object.kind === 'Secret' ? { ...object, data: Object.keys(object.data) } : object))

test('helm template with the exported values gives what is installed', async () => {
  await startAt('end')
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

test('on Cilium, more values lead to DSR and then to what is not proved, and back', async () => {
  await startAt('end')
  want({ ...wanted, loadBalancer: { mode: 'dsr' }, bgpControlPlane: { enabled: true } })
  try {
    expect(await operator.must('preflight')).toMatch(/the stage unproved is not proved/)
    await expectNoPathLost('DSR and BGP', () => operator.must('run', '--yes'))
    expect(JSON.parse(await get('configmap cilium-config -o json')).data).toMatchObject({ 'bpf-lb-mode': 'dsr' })
    await expectNoPathLost('Their rollback', () => operator.must('rollback', '--yes'))
  } finally {
    want(wanted)
  }
})

test('from the end it rolls back to flannel, also a pod with a host port that started without portmap', async () => {
  await startAt('end')
  await kubectl(lab, '-n in-place delete pod -l app=door')
  await addWorkload(lab, Number(REAL_PODS))
  await expectNoPathLost('The rollback from the end', () => operator.must('rollback', '--yes'))
  for (const node of lab.nodes)
    expect(await onNode(lab, node.name, 'ip -o link; ip rule; iptables-save')).not.toMatch(
      /(?<!-)lxc|cilium|lookup 198|cni-migrate/i,
    )
})

test('killed once in each stage, it resumes', async () => {
  await startAt('flannel')
  const steps = ['agents-1', 'portmap', 'rule-added', 'values', 'agents-1', 'operator', 'strategy']
  await expectNoPathLost('The run, killed in each stage', async () => {
    await operator.killedAt('task.afterApply:commit', 'run', '--yes')
    for (const [at, stage] of stages.entries())
      await operator.killedAt(`task.afterApply:${stage}-${steps[at]}`, 'resume', '--yes')
    await operator.must('resume', '--yes')
  })
  await expectArrived()
})
