import { describe, expect, test } from 'vitest'
import { effectiveFlags } from '../../../src/cluster/k3s/effective-flags.ts'
import { holdNeeded } from '../../../src/cluster/k3s/start-effects.ts'
import { foundInPlace } from '../../runbooks/spoiled.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { beforeRestart, judged } from '../../support/rules.ts'
import { someFacts } from '../../support/some-facts.ts'

const file = (path: string, sha256 = 'same', modifiedMs = 1_000) => ({ path, sha256, modifiedMs })
const packaged = () =>
  ['coredns.yaml', 'local-storage.yaml', 'rolebindings.yaml', 'traefik.yaml'].map((path) => file(path))

/** Three servers with K3s' own manifests, and these further ones. */
function cluster(own = {}, edited = []) {
  const facts = someFacts()
  for (const name of ['s1', 's2', 's3']) facts.nodes[name].manifests = [...packaged(), ...(own[name] ?? [])]
  facts.obstacles.editedObjects.found = edited
  return facts
}
const lines = (findings) =>
  findings
    .filter(
      ({ id, level }) =>
        ['k3s-manifests', 'k3s-program-on-disk', 'k3s-node-name', 'k3s-tokens'].includes(id) && level !== 'fine',
    )
    .map(({ level, detail, fix }) => `${level}: ${detail} => ${fix}`)
const said = (facts) => lines(beforeRestart(facts))
const corefile = { what: 'ConfigMap kube-system/coredns', addon: 'coredns', fields: ['data.Corefile'] }

test('nothing is said of servers whose manifests agree, or that one server alone has', () => {
  expect(said(cluster({ s1: [file('apps.yaml'), file('vip.yaml')], s2: [file('apps.yaml', 'same', 9e9)] }))).toEqual([])
})

describe('another release on disk', () => {
  const upgraded = (facts) => {
    for (const { k3s } of Object.values(facts.nodes)) k3s.version = 'v1.34.3+k3s1'
    return facts
  }
  const blocker = expect.stringMatching(/^blocks: .* s1 runs v1.32.9\+k3s1, but has v1.34.3\+k3s1 on disk/)

  test('blocks the move, whose plan names the release that runs', () => {
    const facts = upgraded(cluster())
    expect(lines(foundInPlace(facts, keepInventory))).toEqual([blocker])
    expect(judged(['switches-pods'], facts).find(({ id }) => id === 'k3s-same-version')).toMatchObject({
      level: 'fine',
      detail: 'v1.32.9+k3s1',
    })
  })
})

test('copies that differ are named, also in different subfolders', () => {
  const facts = cluster({ s1: [file('apps.yaml')], s3: [file('old/apps.yml', 'other')] })
  expect(said(facts)).toEqual([expect.stringMatching(/^blocks: .*apps.yaml \(s1 against s3\)/)])
})

test("an edit of K3s' own file is one finding, although the copies now differ too", () => {
  const facts = cluster()
  Object.assign(facts.nodes.s2.manifests.at(-1), { sha256: 'edited', modifiedMs: 60_000 })
  expect(said(facts)).toEqual([expect.stringMatching(/^blocks: .*traefik.yaml on s2.* => .*HelmChartConfig/)])
})

test.each([
  [corefile, /coredns \(data.Corefile\).* => .*coredns-custom/],
  [
    { what: 'StorageClass local-path', addon: 'local-storage', fields: ['a'] },
    /touch .*local-storage.yaml.skip\. Or, if you accept/,
  ],
  [{ what: 'NetworkPolicy shop/db', addon: 'apps', fields: ['spec.ingress'] }, /make it in .*manifests\/apps.yaml too/],
])('an edited object is named with a way to keep the edit: $what', (edited, warning) => {
  expect(said(cluster({ s3: [file('apps.yaml')] }, [edited]))).toEqual([expect.stringMatching(warning)])
})

test("an edit is safe only when every server skips K3s' own manifest", () => {
  const facts = cluster({}, [corefile])
  for (const name of ['s1', 's2']) facts.nodes[name].manifests[0] = file('coredns.yaml.skip', name)
  expect(said(facts)).toHaveLength(1)
  facts.nodes.s3.manifests[0] = file('coredns.yaml.skip')
  expect(said(facts)).toEqual([])
})

test.each([
  ['coredns', [expect.stringMatching(/applies the manifest coredns.yaml again/)]],
  [
    'metrics-server-deployment',
    [expect.stringMatching(/touch .*manifests\/metrics-server-deployment.yaml.skip\. Or, if you accept/)],
  ],
  ['apps', []],
])('if the folder was emptied, K3s still applies its own manifests, and no others: %s', (addon, warnings) => {
  const facts = cluster({}, [{ ...corefile, addon }])
  for (const name of ['s1', 's2', 's3']) facts.nodes[name].manifests = []
  expect(said(facts)).toEqual(warnings)
})

test.each([
  ['a1', 'A1', '', null],
  ['a1', 'web', '', /^blocks: the host is now called web.* => .*set "node-name: a1"/],
  ['a1', 'a1.example.org', '', /^blocks: the host is now called a1.example.org/],
  ['a1', 'web', 'node-name: a1', null],
  ['a1', 'web', 'K3S_NODE_NAME', null],
  ['a1', 'a1', 'node-name: web', /^blocks: node-name is web in config.yaml.* => change that value to a1/],
  ['a1', 'a1', 'with-node-id: true', /^blocks: with-node-id is set/],
  ['a1-0a1b2c3d', 'a1', 'with-node-id: true', null],
  ['a1-0a1b2c3d', 'web', 'with-node-id: true', /set "node-name: a1"/],
])('the Node %s, on the host %s, with %j', (name, hostname, setting, blocker) => {
  const facts = cluster()
  const [env, files] = setting.includes(':')
    ? [[], [{ path: 'config.yaml', text: setting }]]
    : [[{ name: setting, value: 'a1', from: 'k3s.env' }], []]
  facts.nodes.a1.k3s.flags = effectiveFlags({ role: 'agent', args: [], env, files }).flags
  facts.nodes.a1.host.hostname = hostname
  for (const node of [facts.nodes.a1, facts.kube.nodes[3]]) node.name = name
  expect(said(facts)).toEqual(blocker ? [expect.stringMatching(blocker)] : [])
})

test.each([
  ['server', /^blocks: the token .* on s1, s3 .*k3s token rotate/],
  ['agent', /^blocks: the agent-token .* on s1, s3 .*is a symlink there, remove agent-token/],
])('a changed token of the %s blocks the move, in one finding', (role, blocker) => {
  const facts = cluster()
  for (const name of ['s1', 's3']) facts.nodes[name].logins[role] = 'changed'
  expect(lines(foundInPlace(facts, keepInventory))).toEqual([expect.stringMatching(blocker)])
})

test.each([
  ['saved facts without manifests', (facts) => delete facts.nodes.s1.manifests],
  ['saved facts without tokens', (facts) => delete facts.nodes.s1.logins],
  ['saved facts without the flags that name a node', (facts) => delete facts.nodes.a1.k3s.flags['with-node-id']],
])('what is not known is not fine: %s', (_, spoil) => {
  const facts = cluster()
  spoil(facts)
  expect(said(facts)).toEqual([expect.stringMatching(/^unknown: /)])
})

test('a hold keeps an edit, unless the servers would apply different copies when it ends', () => {
  const held = (facts) => lines(beforeRestart(facts, ['restarts-k3s', 'holds-manifests']))
  const facts = cluster({}, [corefile])
  expect(held(facts)).toEqual([expect.stringMatching(/^warns: .*This run keeps that edit/)])
  facts.nodes.s2.manifests[0].sha256 = 'other'
  expect(held(facts)).toEqual([expect.stringMatching(/^blocks: .*coredns/)])
})

describe('what somebody has deleted', () => {
  const without = (addon, kind, count = 0) => {
    const facts = cluster()
    facts.obstacles.editedObjects.owned = [{ addon, kind, count }]
    return facts
  }
  const held = (facts) => lines(beforeRestart(facts, ['restarts-k3s', 'holds-manifests']))

  test('stays away, also where its file is gone', () => {
    const facts = without('traefik', 'HelmChart')
    facts.nodes.s2.manifests.pop()
    expect(holdNeeded(facts, facts.nodes.s2).manifests).toEqual(['traefik.yaml'])
    expect(held(facts)).toEqual([
      expect.stringMatching(/^warns: .*deleted objects of traefik .HelmChart.. This run keeps/),
    ])
    expect(said(facts)).toEqual([
      expect.stringMatching(/^blocks: .* => .*touch .*traefik.yaml.skip\. Or, if you accept/),
    ])
  })

  test('is found beside other objects of its kind, and manifests of the owner are held anyway', () => {
    const named = (count) => {
      const facts = without('apps', 'NetworkPolicy', count)
      facts.nodes.s1.manifests.push({ ...file('apps.yaml'), repeats: [{ kind: 'NetworkPolicy', count: 3 }] })
      return [holdNeeded(facts, facts.nodes.s1).manifests, held(facts)]
    }
    expect(named(2)).toEqual([['apps.yaml'], [expect.stringMatching(/^warns: .*deleted objects of apps/)]])
    expect(named(3)).toEqual([['apps.yaml'], []])
    const facts = without('traefik', 'HelmChart', 1)
    for (const name of ['s1', 's2', 's3']) facts.nodes[name].manifests.pop()
    expect(holdNeeded(facts, facts.nodes.s1).manifests).toEqual(['traefik.yaml'])
  })

  test('blocks without its Addon, until every server skips or disables it', () => {
    const facts = without('metrics-server-deployment', 'Addon')
    expect(holdNeeded(facts, facts.nodes.s1)).toBeNull()
    facts.nodes.s1.manifests.push(file('metrics-server-deployment.yaml.skip'))
    facts.nodes.s2.k3s.disabled = [{ value: 'metrics-server', from: 'unit' }]
    expect(held(facts)).toEqual([expect.stringMatching(/^blocks: /)])
    facts.nodes.s3.k3s.disabled = facts.nodes.s2.k3s.disabled
    expect(held(facts)).toEqual([])
  })
})
