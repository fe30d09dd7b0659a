import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, afterEach, describe, expect, test, vi } from 'vitest'
import { run } from '../../../src/base/program.ts'
import { parseFacts } from '../../../src/collect/schema.ts'
import { sha256 } from '../../../src/engine/json.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { withPodCidr } from '../../../src/inventory/move.ts'
import { inventoryWithoutSecrets } from '../../../src/model/facts/secrets.ts'
import { withRenderings } from '../../../src/moves/stages/render.ts'
import { imagesToPull } from '../../../src/moves/stages/value-sets.ts'
import { planAgain } from '../../../src/run/plan-check.ts'
import { choose, planFrom, withChart } from '../../../src/run/planning.ts'
import { contextWith } from '../../cluster/chart/context.ts'
import { helm } from '../../setup/tools.ts'
import { someFacts } from '../../support/some-facts.ts'
import { valuesFit } from '../../support/stage-rules.ts'

const folder = mkdtempSync(join(tmpdir(), 'chart-'))
const path = join(folder, 'cilium.tgz')
execFileSync('tar', ['-czf', path, '-C', `${import.meta.dirname}/../../cluster/chart`, 'cilium'])
const chart = { path, sha256: sha256(readFileSync(path)) }
const withHelm = `${dirname(helm)}:${process.env.PATH}`
afterAll(() => rmSync(folder, { recursive: true }))
afterEach(() => vi.unstubAllEnvs())

/** A program of that name that is not there, also where helm is in /usr/bin. */
function withoutHelm() {
  writeFileSync(join(folder, 'helm'), '#!/bin/sh\nexit 127\n', { mode: 0o755 })
  vi.stubEnv('PATH', `${folder}:${process.env.PATH}`)
}

async function judged(text: string | null, settings = {}, facts = someFacts(), cluster?: object) {
  const { inventory } = contextWith(text, { chart, ...withPodCidr('keep'), ...settings })
  const read = await withRenderings(facts, inventory, cluster as never)
  const context = { inventory: inventoryWithoutSecrets(inventory), facts: read }
  const findings = valuesFit(context).filter(({ level }) => level !== 'fine')
  return { context, findings, said: findings.map(({ detail, fix }) => `${detail} => ${fix}`) }
}

describe('with helm', () => {
  test.each([
    [
      'hubble:\n  enabled: false\n  relay: {enabled: true}',
      /^v.yaml:2: the chart says: Relay requires .* => write hubble.enabled: true$/,
    ],
    ['monitor: false\nMTU: large', /^v.yaml:2: the chart says: .*integer/],
    [
      'nodeSelector: {disk: ssd}\ncgroup: {automount: {enabled: true}}',
      /^v.yaml:2: .* => rename cgroup.automount to cgroup.autoMount/,
    ],
    ['monitor: false\ncgroup:\n', /^v.yaml:2: the chart says: .*nil pointer.* => remove cgroup: /],
    // Only the rendering tells what these keys of the test's chart do.
    ['direct: true', /autoDirectNodeRoutes needs native routing/],
    ['kubeProxyReplacement: true\ninCluster: true', /Cilium's agents get no address of the API/],
    ['development: true', /each start pulls quay.io\/cilium\/cilium:v1.19.6/],
    [
      'monitor: false\nencryption: {enabled: true}',
      /^v.yaml:2: .* needs the Secret kube-system\/cilium-ipsec-keys, which was not read/,
    ],
    ['monitor: true', /^the cluster's APIs were not read. Your values need ServiceMonitor/],
  ])('%j', async (text, finding) => {
    vi.stubEnv('PATH', withHelm)
    const facts = someFacts()
    for (const { labels } of facts.kube.nodes) labels.disk = 'ssd'
    expect((await judged(text, {}, facts)).said).toEqual([expect.stringMatching(finding)])
  })

  test('the chart gets a secret, and its words about it are masked', async () => {
    vi.stubEnv('PATH', withHelm)
    const { context, said } = await judged('password: too-weak-1')
    expect(said).toEqual([expect.stringContaining('password must not be ***')])
    expect(JSON.stringify(context)).not.toContain('too-weak-1')
  })

  test("cilium.values may ask for Hubble's relay alone, and its image is pulled", async () => {
    vi.stubEnv('PATH', withHelm)
    const { context, said } = await judged(null, { values: { hubble: { relay: { enabled: true } } } })
    // The move itself installs this relay, so its certificates are helm's.
    expect(said).toEqual([expect.stringMatching(/365 days.* => write hubble.tls.auto.method: cronJob/)])
    expect(imagesToPull(context, 'move')).toEqual(['docker.io/library/relay:latest', 'quay.io/cilium/cilium:v1.19.6'])
  })

  test('a plan is made again from its facts, without helm', async () => {
    vi.stubEnv('PATH', withHelm)
    const { inventory } = contextWith('hubble: {relay: {enabled: true}}', { chart })
    const choice = await choose(inventory, undefined, {})
    const facts = await withChart(someFacts(), inventory, choice)
    const plan = planFrom(facts, inventory, choice)
    const pulled = (id: string) => JSON.stringify(plan.steps.find(({ stepId }) => stepId === id)?.tasks)
    expect([pulled('images').includes('relay'), pulled('stage-images').includes('relay')]).toEqual([false, true])
    withoutHelm()
    const saved = parseFacts(JSON.parse(JSON.stringify(facts)), 'facts', '')
    expect(await withChart(saved, inventory, choice)).toBe(saved)
    expect(planAgain('plan.json', { plan, facts: saved }, inventory, plan.toolVersion).plan).toEqual(plan)
  })

  test('a file that is no chart has not refused the values', async () => {
    vi.stubEnv('PATH', withHelm)
    const other = join(folder, 'other.tgz')
    writeFileSync(other, 'text')
    const { findings } = await judged('monitor: false', { chart: { path: other, sha256: sha256('text') } })
    expect(findings).toMatchObject([{ level: 'unknown', atWorst: 'warns' }])
  })

  test.each(['this machine', 's1'])('helm on %s downloads the chart and renders it', async (where) => {
    await using server = createServer(({ url }, answer) => {
      const entries = { cilium: [{ name: 'cilium', version: '1.19.6', urls: ['cilium-1.19.6.tgz'] }] }
      answer.end(url === '/index.yaml' ? JSON.stringify({ apiVersion: 'v1', entries }) : readFileSync(path))
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    vi.stubEnv('HELM_CACHE_HOME', folder)
    if (where === 's1') withoutHelm()
    else vi.stubEnv('PATH', withHelm)
    const image = 'docker.io/rancher/klipper-helm:v0.9.8-build20250709'
    const facts = someFacts()
    Object.assign(facts.nodes.s1 ?? {}, { images: [image] })
    // Runs here what the container would run.
    const node = {
      name: 's1',
      async run({ argv, stdin, mode }) {
        expect([mode, argv.join(' ').includes('too-weak-1')]).toEqual(['read', false])
        const env = { PATH: withHelm, HOME: mkdtempSync(join(folder, 'home-')) }
        return { kind: 'exited', ...(await run(argv.slice(argv.indexOf(image) + 2), { stdin, env })) }
      },
    }
    const body = JSON.stringify({ groups: [{ versions: [{ groupVersion: 'apps/v1' }] }] })
    const cluster = { nodes: { names: ['s1'], get: () => node }, kube: { raw: async () => ({ status: 200, body }) } }
    const repo = `http://127.0.0.1:${Object(server.address()).port}`
    const { context, said } = await judged('password: too-weak-1\nmonitr: true', { chart: { repo } }, facts, cluster)
    expect(context.facts.chart).toMatchObject({ renderedOn: where, apiVersions: ['apps/v1'] })
    expect(said).toEqual([
      expect.stringContaining('must not be ***'),
      expect.stringContaining('rename monitr to monitor'),
    ])
  })
})

test('without helm, and with saved facts and a repository, the values are not checked and nothing blocks', async () => {
  withoutHelm()
  for (const [source, why] of [
    [chart, 'there is no helm on your PATH'],
    [{ repo: 'https://127.0.0.1:1' }, 'downloads no chart'],
  ]) {
    const { findings, said } = await judged(null, { chart: source, values: { debug: { enabled: true } } })
    expect(said).toEqual([expect.stringMatching(`^not checked: .*${why}`)])
    expect(findings.filter(isBlocking)).toEqual([])
  }
})
