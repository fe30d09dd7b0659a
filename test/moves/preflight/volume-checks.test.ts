import { expect, test } from 'vitest'
import { pod, podFacts } from '../../../src/access/kube/objects.ts'
import { serverOf } from '../../../src/access/kube/volume-source.ts'
import { webhookFindings } from '../../../src/moves/preflight/cilium-webhooks.ts'
import { budgetsAllow } from '../../../src/moves/preflight/pod-checks.ts'
import { nfsThroughServices, volumesSafe } from '../../../src/moves/preflight/volume-checks.ts'
import { someFacts } from '../../support/some-facts.ts'

/** A volume, and the Service shop/files with one pod. */
function cluster(kind: string, server?: string, pod: object = {}) {
  const facts = someFacts()
  const labels = { app: 'files' }
  const { pods, services } = facts.kube
  pods.push({ ...pods[0], namespace: 'shop', name: 'files-0', labels, hostNetwork: false, ip: '10.42.0.99', ...pod })
  services.push({
    namespace: 'shop',
    name: 'files',
    type: 'ClusterIP',
    clusterIp: '10.43.0.99',
    selector: labels,
    ports: [],
  })
  facts.obstacles.volumes = [{ name: 'pv', claim: 'shop/data', kind, accessModes: [], ...(server && { server }) }]
  return facts
}
const said = (findings) => findings.flatMap(({ level, accept }) => accept ?? level)

test.each([
  ['nfs', '10.43.0.99', {}, 'volume-fails:shop/data'],
  ['nfs', '10.42.0.99', {}, 'volume-fails:shop/data'],
  ['nfs.csi.k8s.io', 'files.shop.svc.cluster.local', {}, 'volume-fails:shop/data'],
  ['iscsi', 'files-0.files.shop.svc', {}, 'volume-fails:shop/data'],
  ['nfs', '10.43.0.99', { hostNetwork: true }, 'fine'],
  ['nfs', 'files.shop.example', {}, 'fine'],
  ['nfs', undefined, { ip: null }, 'fine'],
  ['my.rbd.csi.ceph.com', undefined, { name: 'ceph-osd-0' }, 'volume-fails:shop/data'],
  ['my.rbd.csi.ceph.com', undefined, {}, 'unknown'],
])('when pods restart: %s at %s, %j', (kind, server, pod, expected) => {
  expect(said(volumesSafe(cluster(kind, server, pod)))).toEqual([expected])
})

test.each([
  ['10.43.0.99', '5.15.0-91-generic', 'volume-hangs:shop/data'],
  ['10.43.0.99', '5.14.0-427.13.1.el9_4.x86_64', 'volume-hangs:shop/data'],
  ['10.43.0.99', '5.14.0-503.11.1.el9_5.x86_64', 'fine'],
  ['10.43.0.99', '5.15.0-113-generic', 'fine'],
  ['10.43.0.99', '6.8.0-31-generic', 'fine'],
  ['10.43.0.99', '6.1.0-31-amd64', 'warns'],
  ['192.168.1.5', '5.15.0-91-generic', 'fine'],
  ['nas.lan', '5.15.0-91-generic', 'warns'],
])('without kube-proxy: NFS at %s on %s', (server, kernel, expected) => {
  const facts = cluster('nfs', server)
  for (const { host } of Object.values(facts.nodes)) host.kernel = kernel
  expect(said(nfsThroughServices(facts))).toEqual([expected])
})

test.each([
  [{ nfs: { server: '192.168.77.11' } }, 443, 'fine'],
  [{ nfs: { server: '192.168.77.11' } }, 2049, 'volume-fails:shop/data'],
  [{ nfs: { server: '192.168.77.11' }, mountOptions: ['mountport=1', 'port=2050'] }, 2050, 'volume-fails:shop/data'],
])("%j, and a Service with the node's address and the port %i", (source, port, expected) => {
  const facts = cluster('nfs')
  Object.assign(facts.obstacles.volumes[0], serverOf(source))
  Object.assign(facts.kube.services.at(-1), { addresses: ['192.168.77.11'], ports: [{ protocol: 'TCP', port }] })
  expect(said(volumesSafe(facts))).toEqual([expected])
})

test("volumes in a pod's own spec count as PersistentVolumes do", () => {
  const facts = cluster('local')
  const volumes = [
    { name: 'media', nfs: { server: '10.43.0.99' } },
    { name: 'disk', iscsi: { targetPortal: '10.43.0.99:3260' } },
    { name: 'nas', nfs: { server: '192.168.1.5' } },
    { name: 'tmp', emptyDir: {} },
  ]
  const metadata = { namespace: 'shop', name: 'player-0', uid: 'u' }
  facts.kube.pods.push(podFacts(pod.parse({ metadata, spec: { volumes }, status: { phase: 'Running' } })))
  expect(said(volumesSafe(facts))).toEqual(['volume-fails:shop/player/media', 'volume-fails:shop/player/disk'])
  facts.nodes.s1.host.kernel = '5.15.0-91-generic'
  expect(said(nfsThroughServices(facts))).toEqual(['volume-hangs:shop/player/media'])
})

test.each([
  ['PersistentVolume', volumesSafe],
  ['PodDisruptionBudget', budgetsAllow],
  ['MutatingWebhookConfiguration', (facts) => webhookFindings(facts, false)],
])('if no %s could be read, the run is blocked', (kind, check) => {
  const facts = someFacts()
  facts.obstacles.unread = { [kind]: 'forbidden' }
  expect(said(check(facts))).toEqual([`not-read:${kind}`])
})
