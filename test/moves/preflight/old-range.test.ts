import { expect, test } from 'vitest'
import type { KubeApi } from '../../../src/access/kube/api.ts'
import { KubeError } from '../../../src/access/kube/errors.ts'
import { readRangeHolders } from '../../../src/cluster/pods/range-holders.ts'
import { plan } from '../../../src/engine/planner.ts'
import { ciliumRangeUnused, oldRangeUnused } from '../../../src/moves/preflight/old-range.ts'
import { planText } from '../../../src/report/plan-text.ts'
import { runbookOf } from '../../../src/run/chosen-runbook.ts'
import { inRollback, judged } from '../../support/rules.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

type Kinds = Record<string, object[] | Error>

async function searched(kinds: Kinds) {
  const all: typeof kinds = { Node: [{ spec: { podCIDR: '10.42.0.0/24' } }], ...kinds }
  const list = async ({ kind }: { kind: string }) => {
    expect(kind).not.toBe('Secret')
    const found = all[kind] ?? []
    if (found instanceof Error) throw found
    return found
  }
  const facts = someFacts()
  Object.assign(facts.obstacles ?? {}, { rangeHolders: await readRangeHolders({ list } as unknown as KubeApi) })
  expect(JSON.stringify(facts)).not.toContain('hunter2')
  return facts
}

const findings = async (kinds: Kinds) => oldRangeUnused(await searched(kinds), someInventory)

const metadata = (name: string) => ({ namespace: 'home', name })
const configMap = (name: string, text: string) => ({ metadata: metadata(name), data: { text } })

test('names what holds the old range, and nothing that holds the new one too', async () => {
  const containers = [{ env: [{ name: 'TRUSTED', value: 'hunter2,10.42.0.0/16' }] }]
  const found = await findings({
    ConfigMap: [
      configMap('assistant', 'password: hunter2\ntrusted_proxies:\n10.42.0.0/16\nhost: 0.0.0.0/0 10.52.0.7\n'),
      configMap('wide', '10.0.0.0/8 0.0.0.0/0'),
      configMap('both', '10.42.0.0/16, 10.52.0.0/16'),
      configMap('beside', 'NO_PROXY=10.0.0.0/8,10.42.0.0/16'),
      configMap('other', '110.42.0.0/16 1.10.42.0.1 10.43.0.10'),
    ],
    Deployment: [{ metadata: metadata('proxy'), spec: { template: { spec: { containers } } } }],
  })
  expect(found).toMatchObject([
    { level: 'blocks', accept: ['old-range:ConfigMap/home/assistant', 'old-range:Deployment/home/proxy'] },
  ])
  expect(found[0]?.detail).toMatch(/10.52.0.0\/16.*10.42.0.0\/16.*: ConfigMap home\/assistant, Deployment home\/proxy$/)
})

test('what could not be searched is not fine', async () => {
  expect(await findings({})).toMatchObject([{ level: 'fine' }])
  expect(await findings({ ConfigMap: new KubeError(403, 'no') })).toMatchObject([
    { accept: ['not-searched:ConfigMap'] },
  ])
})

test.each([
  ['HTTPS_PROXY=http://proxy:3128\nNO_PROXY=localhost,10.42.0.0/16\n', true],
  ["https_proxy='http://proxy:3128'\n", true],
  ['HTTPS_PROXY=http://proxy:3128\nNO_PROXY=10.0.0.0/8\n', false],
  ['CONTAINERD_HTTPS_PROXY=http://proxy:3128\n# HTTP_PROXY=http://old\n', false],
])("a proxy in K3s' environment: %j", (text, warns) => {
  const facts = someFacts()
  const file = { sha256: 'a'.repeat(64), mode: 0o600, uid: 0, gid: 0, text }
  Object.assign(facts.nodes.s1?.k3s.files ?? {}, { '/etc/systemd/system/k3s.service.env': file })
  const details = oldRangeUnused(facts, someInventory).map(({ detail }) => detail)
  expect(details.join().includes('k3s.service.env on s1')).toBe(warns)
})

test.each([
  ['k3s-flannel-to-cilium', { order: 'staged' }],
  ['k3s-flannel-to-cilium', { order: 'flannel-first' }],
  ['k3s-flannel-to-cilium-live', { policies: 'open' }],
])('a plan of %s %j names both ranges first', (name, params) => {
  const about = { id: 'p', createdAt: '2026-11-21T10:00:00Z', toolVersion: '1', cluster: 'lab', inventoryDigest: 'x' }
  const made = plan(runbookOf(name, someInventory), params, someFacts(), about)
  const [, , , first] = planText(made, { colour: false, width: 120, verbose: false }).split('\n')
  expect(first).toMatch(/afterwards +pods get addresses from 10.52.0.0\/16, no longer from 10.42.0.0\/16/)
})

test('bare pods, Jobs, Ingresses and Middlewares are searched, unless they have ended or have an owner', async () => {
  const spec = { containers: [{ args: ['--trusted=10.42.0.0/16'] }] }
  const found = await findings({
    Pod: [
      { metadata: metadata('bare'), spec },
      { metadata: metadata('ended'), spec, status: { phase: 'Succeeded' } },
      { metadata: { ...metadata('owned'), ownerReferences: [{}] }, spec },
    ],
    Job: [{ metadata: metadata('job'), spec: { template: { spec } } }],
    Ingress: [{ metadata: { ...metadata('web'), annotations: { 'whitelist-source-range': '10.42.0.0/16' } } }],
    Middleware: [{ metadata: metadata('lan'), spec: { ipAllowList: { sourceRange: ['10.42.0.0/16'] } } }],
  })
  expect(found.flatMap(({ accept }) => accept ?? []).toSorted()).toEqual(
    ['Ingress/home/web', 'Job/home/job', 'Middleware/home/lan', 'Pod/home/bare'].map((one) => `old-range:${one}`),
  )
})

const inPlace = { ...someInventory, cilium: { ...someInventory.cilium, move: { kind: 'in-place' as const } } }

test.each([
  ['trusted_proxies: [10.42.0.0]', true],
  ['10.42.0.0/32, 10.42.1.0/24', true],
  ['- 10.42.0.0\n- 10.42.1.0', true],
  ['10.42.0.0 255.255.255.255', true],
  ['10.42.0.0, 10.42.0.1', false],
  ['10.42.0.0, 10.0.0.0/8', false],
  ['10.42.0.0/16', false],
  ['10.42.0.0\\/16', false],
  ['10.42.0.0/255.255.0.0', false],
  ['route 10.42.0.0 255.255.0.0', false],
  ['network: 10.42.0.0\nnetmask: 255.255.0.0', false],
  ['10.42.0.0-10.42.255.255', false],
  ['10.42.0.7', false],
])("in place, a node's first address in %j blocks: %s", async (text, blocks) => {
  const facts = await searched({ ConfigMap: [configMap('a', text)], Pod: new KubeError(403, 'no') })
  expect(oldRangeUnused(facts, inPlace)).toMatchObject(
    blocks ? [{ level: 'blocks', accept: ['old-range:ConfigMap/home/a'] }] : [],
  )
})

test('in place, a first address is harmless with one node or with host-gw', async () => {
  const kinds = { ConfigMap: [configMap('a', '10.42.0.0')] }
  const [alone, routed] = [await searched(kinds), await searched(kinds)]
  alone.kube.nodes.splice(1)
  for (const { k3s } of Object.values(routed.nodes))
    Object.assign(k3s.flags, { 'flannel-backend': { value: 'host-gw' } })
  expect([alone, routed].flatMap((facts) => oldRangeUnused(facts, inPlace))).toEqual([])
})

test.each(['10.52.0.0/16', '10.0.0.0/8'])(
  "a return to flannel from the pool %s names what lacks flannel's range",
  async (pool) => {
    const podCidrs = ['10.52.0.0/24']
    const facts = await searched({
      CiliumNode: [{ spec: { ipam: { podCIDRs: podCidrs } } }],
      ConfigMap: [
        configMap('proxy', '10.52.0.0/16 0.0.0.0/0'),
        configMap('both', '10.52.0.0/16 10.42.0.0/16'),
        configMap('wide', '10.0.0.0/8'),
        configMap('other', '0.0.0.0/0 10.43.0.10'),
        configMap('values', 'clusterPoolIPv4PodCIDRList: [10.52.0.0/16]'),
        configMap('cni-migrate-origin', '10.52.0.0/16'),
      ],
      Pod: new KubeError(403, 'no'),
    })
    const config = { ipam: 'cluster-pool', 'cluster-pool-ipv4-cidr': pool }
    Object.assign(facts.kube.cilium, { config, nodes: [{ name: 's1', podCidrs }] })
    expect(ciliumRangeUnused(facts)).toEqual([])
    Object.assign(facts.kube.pods[0] ?? {}, { ip: '10.52.0.9' })
    expect(ciliumRangeUnused(facts)).toMatchObject([
      { level: 'blocks', accept: ['old-range:ConfigMap/home/proxy'] },
      { level: 'warns' },
    ])
    expect(judged(['restarts-pods-back'], facts, inRollback(facts)).map(({ accept }) => accept)).toContainEqual([
      'old-range:ConfigMap/home/proxy',
    ])
    const meta = { id: 'p', createdAt: '2026-11-21T10:00:00Z', toolVersion: '1', cluster: 'lab', inventoryDigest: 'x' }
    const made = plan(runbookOf('cilium-to-flannel', someInventory), {}, facts, meta)
    expect(made.findings.flatMap(({ accept }) => accept ?? [])).toContain('old-range:ConfigMap/home/proxy')
  },
)
