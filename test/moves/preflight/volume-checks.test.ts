import { expect, test } from 'vitest'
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
  ['my.rbd.csi.ceph.com', undefined, {}, 'warns'],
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
