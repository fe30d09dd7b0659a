/** Plans for a real cluster that 0.17.2 has moved in place. */
import { readFileSync } from 'node:fs'
import { gunzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { runbooks } from '../../runbooks/runbooks.ts'
import { parseYaml, yamlText } from '../../src/base/yaml-text.ts'
import { standingOf } from '../../src/cluster/cilium/standing.ts'
import { bundledCni } from '../../src/cluster/k3s/facts.ts'
import { differences } from '../../src/cluster/values/paths.ts'
import { parseFacts } from '../../src/collect/schema.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { partsOf } from '../../src/library/runbook.ts'
import { choose, planFrom } from '../../src/run/planning.ts'
import { keepInventory, trialFacts } from '../support/kept-facts.ts'

const stored = gunzipSync(
  readFileSync(new URL('../fixtures/stored/moved-by-0.17.2.json.gz', import.meta.url)),
).toString()
const asStored = () => parseFacts(JSON.parse(stored), 'the sample', '')

/** As this release reads it. */
function moved(installation = {}, values = {}) {
  const facts = asStored()
  const { chart } = facts.kube.cilium
  chart.values = yamlText({ ...parseYaml(chart.values), ...values })
  const release = { version: '1.20.0', values: chart.values }
  const plain = { error: null, manager: null, policies: [], decision: null }
  facts.installation = { ...plain, declared: release, deployed: release, agentVersion: '1.20.0', ...installation }
  return facts
}

async function planned(facts, cilium = {}, runbook?: string) {
  const nodes = Object.values(facts.nodes).map(({ name, address, unit }) => ({
    name,
    address,
    role: unit.role,
    ssh: {},
  }))
  const inventory = {
    ...keepInventory,
    nodes,
    lifeboat: 's1',
    canary: 'a1',
    cilium: { ...keepInventory.cilium, ...cilium },
  }
  const plan = planFrom(facts, inventory, await choose(inventory, runbook, {}))
  const said = (isOf) =>
    plan.findings
      .filter(isOf)
      .map(({ detail, fix }) => `${detail}: ${fix}`)
      .join('\n')
  const last = plan.steps.findLast(({ operation }) => operation === 'cilium.values-set')?.tasks[0].change.after
  return {
    plan,
    blockers: said(isBlocking),
    warnings: said(({ level }) => level === 'warns'),
    version: last?.version,
    changed: last && differences(parseYaml(facts.kube.cilium.chart.values), parseYaml(last.values)),
  }
}

const metrics = { values: { prometheus: { enabled: true } } }
const file = (values) => ({ wanted: { file: 'values.yaml', values, lines: {}, release: {} } })

test('every runbook of ours declares its states', () => {
  expect(Object.values(runbooks).filter((one) => !partsOf(one).startsFrom)).toEqual([])
})

test('an inventory with another version, and without the values, has nothing to do', async () => {
  for (const facts of [asStored(), moved({}, { encryption: { enabled: true } })])
    expect((await planned(facts)).plan.steps).toEqual([])
})

test.each([
  [metrics, ['prometheus.enabled']],
  [{ hubble: true }, ['hubble.enabled']],
])('%j changes only that, and keeps the version that runs', async (cilium, changed) => {
  expect(await planned(moved(), cilium)).toMatchObject({ blockers: '', changed, version: '1.20.0' })
  expect(await planned(asStored(), cilium)).toMatchObject({ blockers: '', changed })
})

test('a move that is named plans no change, and names the command that fits', async () => {
  const { plan, blockers } = await planned(moved(), metrics, 'k3s-flannel-to-cilium-in-place')
  expect(plan.steps.map(({ kind }) => kind)).toEqual(['gate'])
  expect(blockers).toMatch(/^the cluster is on Cilium 1.20.0\. .*migrate plan --runbook your-cilium$/)
})

test('in a trial, no other run is planned', async () => {
  expect((await planned(trialFacts(), {}, 'after-update')).blockers).toMatch(/in the trial.*migrate resume/)
})

test.each([
  [
    { deployed: { version: '1.21.1', values: moved().kube.cilium.chart.values } },
    /^Cilium 1.21.1 runs, but its release names 1.20.0/,
  ],
  [{ agentVersion: '1.20.3' }, /^Cilium 1.20.3 runs/],
  [
    { deployed: { version: '1.20.0', values: 'debug: { enabled: true }' } },
    /^helm has applied values that the HelmChart object lacks/,
  ],
  [{ error: 'forbidden' }, /^migrate could not read which tool manages Cilium: forbidden/],
])('what was changed past the release blocks: %#', async (installation, words) => {
  expect((await planned(moved(installation), metrics)).blockers).toMatch(words)
})

test("an image's tag changes no version", async () => {
  expect((await planned(moved(), { values: { image: { tag: 'v1.19.4' } } })).blockers).toMatch('from 1.20.0 to v1.19.4')
})

test('Argo CD blocks while it syncs by itself, and warns afterwards', async () => {
  const facts = moved({ manager: { kind: 'Application', namespace: '', name: 'network' } })
  const words = expect.stringContaining("Argo CD's Application network manages Cilium")
  expect(await planned(facts, metrics)).toMatchObject({ blockers: '', warnings: words })
  facts.obstacles.argo = [{ namespace: 'argocd', name: 'network' }]
  for (const runbook of [undefined, 'cilium-to-flannel'])
    expect((await planned(facts, metrics, runbook)).blockers).toEqual(words)
})

test('a manifest of K3s that manages Cilium blocks, until K3s skips it', async () => {
  const facts = moved({ manager: { kind: 'Addon', namespace: 'kube-system', name: 'cilium' } })
  const servers = Object.values(facts.nodes).filter(({ unit }) => unit.role === 'server')
  for (const server of servers) server.manifests = [{ path: 'cilium.yaml', sha256: 'same', modifiedMs: 0 }]
  for (const runbook of [undefined, 'cilium-to-flannel'])
    expect((await planned(facts, metrics, runbook)).blockers).toMatch(
      /cilium.yaml.skip.*"manifest-applied:cilium.yaml"/,
    )
  // The facts leave out a file that K3s skips.
  for (const server of servers) server.manifests = []
  expect((await planned(facts, metrics)).blockers).toBe('')
})

test("a values file names the owner's values that it would drop", async () => {
  const facts = moved(
    {},
    { encryption: { enabled: true, type: 'wireguard' }, bgpControlPlane: { enabled: true }, pprof: { enabled: true } },
  )
  const { blockers } = await planned(facts, file({ hubble: { enabled: true } }))
  expect(blockers).toMatch(/unencrypted.*BGP sessions would end/s)
  expect(blockers).toMatch(/values.yaml lacks these installed values.*pprof.enabled: true/)
  expect(blockers).toContain('"value-dropped:pprof.enabled"')
  expect(blockers).not.toMatch(/lacks these.*(podAnnotations|updateStrategy)/)
  const meant = file({
    encryption: { enabled: false, type: 'wireguard' },
    bgpControlPlane: { enabled: false },
    pprof: { enabled: true },
  })
  // The sample was moved with values for a practice cluster.
  const { image, operator, securityContext, clustermesh } = parseYaml(facts.kube.cilium.chart.values)
  const copied = { ...meant, values: { image, operator, securityContext, ...(clustermesh && { clustermesh }) } }
  expect((await planned(facts, copied)).blockers).toBe('')
})

test('a node that disagrees is named, and decides for no other', async () => {
  const facts = moved()
  facts.nodes.a1.k3s = { ...facts.nodes.a1.k3s, cni: bundledCni, containerdTemplate: false }
  expect(standingOf(facts).state).toBe('cilium')
  expect((await planned(facts, metrics)).blockers).toMatch('a1 reports that its K3s runs flannel')
})

test('without the API, the state is not known, and nothing is called done', async () => {
  const facts = moved()
  facts.kube.reachable = false
  expect(standingOf(facts).state).toBe('unknown')
  const { plan, blockers } = await planned(facts)
  expect([plan.steps.filter(({ kind }) => kind !== 'gate'), blockers === '']).toEqual([[], false])
})

/** helm has installed `values` over those of the HelmChart object. A HelmChartConfig sets `paths`. */
function configured(values, paths = differences({}, values), failurePolicy = 'abort', own = {}) {
  const { deployed } = moved({}, { ...own, ...values }).installation
  return moved({ deployed, chartConfig: { failurePolicy, paths } }, own)
}
const debug = { debug: { enabled: true } }
const noMetrics = { prometheus: { enabled: false } }

test("a HelmChartConfig's settings stay its own", async () => {
  expect(await planned(configured(debug), metrics)).toMatchObject({ blockers: '', changed: ['prometheus.enabled'] })
})

test.each([
  ['could uninstall Cilium', configured(debug, undefined, 'reinstall'), /^.* has failurePolicy: reinstall.*abort.*$/],
  ['hides no helm upgrade', configured(debug, ['pprof.enabled']), /^helm has applied values .*: debug.enabled:/],
  ['would win', configured(noMetrics), /would override these values of the plan: prometheus.enabled:/],
  ['has won', configured(noMetrics, undefined, 'abort', metrics.values), /would override .*: prometheus.enabled:/],
  ['encrypts', configured({ encryption: { enabled: true } }), /changes how packets travel.*encryption.enabled/],
])('a HelmChartConfig that %s blocks', async (_, facts, words) => {
  expect((await planned(facts, metrics)).blockers).toMatch(words)
})
