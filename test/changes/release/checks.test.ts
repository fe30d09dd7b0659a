import { describe, expect, test } from 'vitest'
import {
  installerReady,
  kubernetesTested,
  noOtherCilium,
  releaseChangeable,
} from '../../../src/changes/release/checks.ts'
import type { Finding } from '../../../src/engine/model.ts'
import { eachIsTold, flag, onServers } from '../../runbooks/spoiled.ts'
import { routedFacts, someValues } from '../../support/routed-facts.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

describe('installerReady', () => {
  const withHelm = (version: string | null, error: string | null = null) => ({
    ...someFacts(),
    operator: { helm: { version, error } },
  })
  const levels = (found: readonly Finding[]) => found.map(({ level, detail }) => [level, detail])

  test("helm-chart-object: K3s' helm controller must run", () => {
    expect(levels(installerReady(someFacts(), 'helm-chart-object'))).toEqual([
      ['fine', 'the helm controller is not disabled'],
    ])
    const facts = someFacts()
    for (const name of ['s1', 's2', 's3'])
      Object.assign(facts.nodes[name]?.k3s.flags ?? {}, { 'disable-helm-controller': { value: 'true', from: '/c' } })
    expect(levels(installerReady(facts, 'helm-chart-object'))).toEqual([
      ['blocks', 'disable-helm-controller is set in /c, so nothing would install the HelmChart object'],
    ])
  })

  test.each([
    ['v3.19.0', null, 'fine', 'v3.19.0'],
    ['v2.17.0', null, 'blocks', "helm's version is v2.17.0"],
    ['nonsense', null, 'blocks', "helm's version is nonsense"],
    [null, 'bash: helm: command not found', 'blocks', 'bash: helm: command not found'],
  ] as const)('helm %s', (version, error, level, detail) => {
    expect(levels(installerReady(withHelm(version, error), 'helm'))).toEqual([[level, detail]])
  })

  test('helm is unknown where saved facts do not have it', () => {
    expect(levels(installerReady(someFacts(), 'helm'))[0]?.[0]).toBe('unknown')
  })

  test.each(['helm', 'helm-chart-object'] as const)('blocks another installer where %s installed Cilium', (by) => {
    const facts = withHelm('v3.19.0')
    facts.kube.cilium.chart = { by, version: '1.17.6', values: '' }
    const other = by === 'helm' ? 'helm-chart-object' : 'helm'
    expect(installerReady(facts, by).filter(({ level }) => level !== 'fine')).toEqual([])
    expect(installerReady(facts, other)[0]).toMatchObject({ level: 'blocks', fix: `set cilium.install to ${by}` })
  })
})

eachIsTold([
  [
    'a namespace that refuses privileged pods',
    (facts) => {
      for (const { labels } of facts.kube.namespaces) labels['pod-security.kubernetes.io/enforce'] = 'baseline'
    },
    'blocks',
    /Pod Security Standard "baseline", which refuses privileged pods kubectl label namespace kube-system/,
  ],
  [
    "K3s' helm controller is disabled",
    onServers(flag('disable-helm-controller', 'true')),
    'blocks',
    /nothing would install/,
  ],
])

describe('releaseChangeable', () => {
  const problems = (findings: readonly Finding[]) => findings.filter(({ level }) => level !== 'fine')

  test('blocks when there is no release, or another installer made it', () => {
    const facts = routedFacts('tunnel')
    expect(problems(releaseChangeable(facts, someInventory.cilium))).toEqual([])
    const byHelm = { ...someInventory.cilium, install: 'helm' as const }
    expect(problems(releaseChangeable(facts, byHelm))[0]?.detail).toMatch(/installed by helm-chart-object/)
    facts.kube.cilium.chart = null
    expect(releaseChangeable(facts, someInventory.cilium)).toMatchObject([{ level: 'blocks' }])
  })

  test('blocks when the chart file has another version: the change would be an upgrade', () => {
    const facts = routedFacts('tunnel')
    facts.kube.cilium.chart = { by: 'helm', version: '1.17.4', values: someValues('tunnel') }
    const cilium = {
      ...someInventory.cilium,
      install: 'helm' as const,
      chart: { path: '/charts/cilium.tgz', sha256: null },
    }
    expect(releaseChangeable(facts, cilium)[0]).toMatchObject({
      level: 'blocks',
      detail: "Cilium 1.17.4 is installed, but the inventory's chart is 1.17.6: the version would change too",
    })
  })
})

test('a Cilium whose agents cannot be understood is refused, installed or to be installed', () => {
  const facts = routedFacts('tunnel')
  const old = { ...someInventory.cilium, version: '1.14.19' }
  const refused = {
    level: 'blocks',
    detail: "the agents of Cilium 1.14.19 report in a format that migrate can't read. migrate needs 1.16 or later",
  }
  expect(kubernetesTested(facts, old)).toMatchObject(refused)
  expect(releaseChangeable(facts, someInventory.cilium)).not.toContainEqual(expect.objectContaining(refused))
  facts.kube.cilium.chart = { by: 'helm-chart-object', version: '1.14.19', values: someValues('tunnel') }
  expect(releaseChangeable(facts, old)).toContainEqual(expect.objectContaining(refused))
  facts.kube.cilium.chart.version = 'stable'
  const unknown = { level: 'unknown', detail: '"stable" is not a version of Cilium' }
  expect(releaseChangeable(facts, old)).toContainEqual(expect.objectContaining(unknown))
})

test('a Cilium of somebody else is not taken over', () => {
  const facts = someFacts()
  expect(noOtherCilium(facts)).toMatchObject({ level: 'fine' })
  facts.kube.cilium.chart = { by: 'helm', version: '1.18.0', values: 'encryption: { enabled: true }' }
  expect(noOtherCilium(facts)).toMatchObject({ level: 'blocks' })
  facts.kube.cilium.chart.values += '\npodAnnotations: { cni-migrate.io/stage: beside }\n'
  expect(noOtherCilium(facts)).toMatchObject({ level: 'fine' })
})
