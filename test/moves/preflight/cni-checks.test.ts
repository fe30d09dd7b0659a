import { expect, test } from 'vitest'
import { cniFoldersAgree } from '../../../src/moves/preflight/cni-checks.ts'
import { eachIsTold, found, on, values } from '../../runbooks/spoiled.ts'
import { foundBy } from '../../support/rules.ts'
import { someFacts } from '../../support/some-facts.ts'

const configured = (name: string, settings: unknown) =>
  on('s2', ({ cni, k3s }) => {
    const path = `${k3s.cni.confDir}/${name}`
    const text = typeof settings === 'string' ? settings : JSON.stringify(settings)
    cni.files[path] = { path, type: 'file', sizeBytes: text.length, mode: 0o600, text, sha256: null }
  })
const flannel = { type: 'flannel', delegate: { hairpinMode: true } }

// linkerd#11597, rancher#38849, k3s#9356.
eachIsTold([
  [
    'Linkerd, in the network of flannel',
    configured('10-flannel.conflist', { plugins: [flannel, { type: 'portmap' }, { type: 'linkerd-cni' }] }),
    'blocks',
    /10-flannel\.conflist has linkerd-cni\. Under Cilium, pods would start without that plugin/,
  ],
  ['Multus', configured('00-multus.conf', { type: 'multus', delegates: [flannel] }), 'blocks', /has multus/],
  ['a configuration that is none', configured('05-mine.conflist', '{"plugins":'), 'unknown', /cannot be read/],
])

const inDefaultFolder = (name: string, plugins: string[]) =>
  on('s2', ({ cni }) => {
    const path = `/etc/cni/net.d/${name}`
    const text = JSON.stringify({ plugins: plugins.map((type) => ({ type })) })
    cni.files[path] = { path, type: 'file', sizeBytes: text.length, mode: 0o600, text, sha256: null }
  })

eachIsTold([
  ['an older name', inDefaultFolder('00-multus.conf', ['multus']), 'blocks', /00-multus\.conf sorts before Cilium's/],
  [
    'an earlier try of Cilium, without host ports',
    inDefaultFolder('05-cilium.conflist', ['cilium-cni']),
    'blocks',
    /does not have the plugins cilium-cni and portmap.*rm \/etc\/cni\/net\.d\/05-cilium\.conflist/,
  ],
  ['Podman', inDefaultFolder('87-podman.conflist', ['bridge']), 'blocks', /rename .*87-podman\.conflist/],
])

test('the configuration that a run has written, and one that is kept, are as needed', () => {
  expect(found(inDefaultFolder('05-cilium.conflist', ['cilium-cni', 'portmap']))).toEqual([])
  const kept = found((facts, inventory) => {
    inDefaultFolder('87-podman.conflist', ['bridge'])(facts)
    values({ cni: { exclusive: false } })(facts, inventory)
  })
  expect(kept).toEqual([])
})

test('different folders block, and the finding lists them for each node', () => {
  const facts = someFacts()
  expect(foundBy(cniFoldersAgree, facts)).toMatchObject([{ level: 'fine' }])
  const { a1 } = facts.nodes
  if (!a1) throw new Error('no node a1')
  a1.k3s.cni.binDir = '/var/lib/rancher/k3s/data/current/bin'
  expect(foundBy(cniFoldersAgree, facts)).toMatchObject([
    { level: 'blocks', detail: expect.stringMatching(/data\/cni on s1, s2, s3; .*current\/bin on a1/) },
  ])
})

test('no fix removes the CNI that the pods use', () => {
  const calico = found((facts) => {
    for (const { k3s } of Object.values(facts.nodes)) {
      k3s.flags['flannel-backend'] = { value: 'none', from: '/c' }
      k3s.cni.confDir = '/etc/cni/net.d'
    }
    inDefaultFolder('10-calico.conflist', ['calico'])(facts)
  })
  expect(calico.filter(({ fix }) => fix?.includes('remove the plugin'))).toEqual([])
  expect(calico.some(({ level }) => level === 'blocks')).toBe(true)
})
