import { expect, test } from 'vitest'
import { containerdFamily } from '../../../src/cluster/k3s/containerd.ts'
import { bundledCni } from '../../../src/cluster/k3s/facts.ts'
import { about, answered } from '../../collect/sections.ts'
import { foundInPlace } from '../../runbooks/spoiled.ts'
import { keepInventory, keptFacts } from '../../support/kept-facts.ts'
import { judged } from '../../support/rules.ts'

const containerdCanReturn = (facts) =>
  judged(['starts-flannel'], facts).filter(({ id, level }) => id === 'containerd-folders' && level !== 'fine')
const { confDir, binDir } = bundledCni
const dropIn = '/var/lib/rancher/k3s/agent/etc/containerd/config-v3.toml.d/99-nvidia.toml'
const info = (cni: object) => `    "cni": ${JSON.stringify(cni, null, 2)},\n`

function cluster(over: object = {}) {
  const facts = keptFacts()
  const sections = {
    'containerd.given': `${binDir}\n${confDir}\n`,
    'containerd.named': '',
    'containerd.used': info({ binDir: '', binDirs: [binDir], confDir }),
  }
  facts.nodes.a1.containerd = containerdFamily.parse(answered({ ...sections, ...over }), about)
  return facts
}
const told = (facts) => foundInPlace(facts, keepInventory).filter(({ id }) => id === 'containerd-folders')

test.each([
  ['containerd 2', {}],
  ['containerd 1.7', { 'containerd.used': info({ binDir, confDir }) }],
])("%s with K3s' folders is fine", (_, over) => {
  expect(told(cluster(over))).toMatchObject([{ level: 'fine' }])
})

test("a drop-in with flannel's folders blocks the move, although containerd answers as it should today", () => {
  const facts = cluster({ 'containerd.named': `${dropIn}\0${confDir}\0` })
  expect(told(facts)).toMatchObject([{ level: 'blocks', target: 'a1', detail: expect.stringContaining(dropIn) }])
  expect(containerdCanReturn(facts)).toEqual([])
})

test("a drop-in with Cilium's folders blocks the way back", () => {
  const facts = cluster({ 'containerd.named': `${dropIn}\0/etc/cni/net.d\0` })
  expect(containerdCanReturn(facts)).toMatchObject([{ level: 'blocks', target: 'a1' }])
})

test('other folders than K3s has given block, although no file names them', () => {
  expect(told(cluster({ 'containerd.used': info({ binDirs: [binDir], confDir: '/srv/cni' }) }))).toMatchObject([
    { level: 'blocks', detail: expect.stringContaining('uses /srv/cni') },
  ])
})

test('what is not known is not fine, and does not block', () => {
  const saved = cluster()
  delete saved.nodes.a1.containerd
  const silent = ['', '"cni": {', info({ confDir: 7 })].map((text) => cluster({ 'containerd.used': text }))
  for (const facts of [saved, ...silent, cluster({ 'containerd.given': { code: 2 } })]) {
    expect(told(facts)).toMatchObject([{ level: 'unknown', atWorst: 'warns', target: 'a1' }])
    expect(containerdCanReturn(facts)).toEqual([])
  }
})
