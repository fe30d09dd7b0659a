import { expect, test } from 'vitest'
import { ciliumValues } from '../../src/cluster/values/values.ts'
import { plan } from '../../src/engine/planner.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { keepInventory } from '../support/kept-facts.ts'
import { someFacts } from '../support/some-facts.ts'

const meta = { id: 'p', createdAt: '2026-11-22T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
const { steps, findings } = plan(runbookOf('k3s-flannel-to-cilium-in-place', keepInventory), {}, someFacts(), meta)
const ids = steps.map(({ stepId }) => stepId)
const inOrder = (...wanted: string[]) => expect(ids.filter((id) => wanted.includes(id))).toEqual(wanted)

test('nothing blocks on a whole cluster', () => {
  expect(findings.filter(({ level }) => level === 'blocks')).toEqual([])
})

test('no step restarts a pod or leaves one unprotected', () => {
  expect(steps.filter(({ operation = '', exposure }) => operation.startsWith('pods.') || exposure)).toEqual([])
})

test('the routes are pinned before an agent writes its own, and all is proved before the switch', () => {
  inOrder('decision', 'keeper', 'cilium-beside', 'cilium-on-the-lifeboat', 'adopt', 'proved', 'switch', 'trial')
})

test('K3s is touched only after the commit and a fresh snapshot, and the plan names the commit', () => {
  expect(steps.slice(0, ids.indexOf('commit')).filter(({ operation }) => operation?.startsWith('k3s.'))).toEqual([])
  inOrder('trial', 'trial-holds', 'commit', 'fresh-etcd-snapshot', 'commit-flags', 'commit-servers', 'commit-agents')
  expect(steps.filter(({ pointOfNoReturn }) => pointOfNoReturn).map(({ stepId }) => stepId)).toEqual(['commit'])
})

test("flannel's bridge goes before its rules, and the keeper only when Cilium is alone", () => {
  inOrder(
    'commit-agents',
    'kube-router-rules',
    'flannel-files',
    'flannel-rules',
    'cilium-alone',
    'keeper-gone',
    'decision-gone',
  )
})

test('the plugin is removed from the folder that it was put in', () => {
  const folders = ['adopt', 'keeper-gone'].flatMap((id) =>
    steps[ids.indexOf(id)].tasks.map(({ change }) => Object(change).pluginFolder),
  )
  expect(folders).toEqual(Array(8).fill('/var/lib/rancher/k3s/data/cni'))
})

const [trial, final] = (['trial', 'enforcing'] as const).map((stage) => ciliumValues(keepInventory, someFacts(), stage))

test("from the start, Cilium enforces policies and has K3s' range and the name of flannel's network", () => {
  for (const values of [trial, final]) {
    expect(values.ipam).toEqual({ mode: 'kubernetes' })
    expect(values).toMatchObject({
      policyEnforcementMode: 'default',
      cni: { customConf: false, configMap: 'cilium-config' },
    })
    expect(JSON.parse(Object(values.extraConfig)['cni-config'])).toMatchObject({
      name: 'cbr0',
      plugins: [{ type: 'cilium-cni' }, { type: 'portmap' }, ...(values === trial ? [{ type: 'cni-migrate' }] : [])],
    })
  }
})

test("in the trial Cilium's operator restarts no pod, and what is only for the trial goes with it", () => {
  expect(trial).toMatchObject({
    operator: { unmanagedPodWatcher: { restart: false } },
    ipv4NativeRoutingCIDR: '10.42.0.0/16',
    enableIdentityMark: false,
    bpf: { enableTCX: false },
    extraConfig: { 'bpf-filter-priority': '2' },
  })
  expect(JSON.stringify(final)).not.toMatch(
    /NativeRouting|IdentityMark|TCX|filter-priority|HealthChecking|apiRateLimit/,
  )
})
