/** What the usual cluster runs beside K3s' own add-ons: kube-vip, MetalLB, a CSI driver, Argo CD and Flux. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Lab } from '../../../src/lab/lab.ts'
import {
  type Container,
  daemonSet,
  deployment,
  namespace,
  service,
  toYaml,
} from '../../../src/lab/scenarios/manifests.ts'
import { kubectl } from '../../../test/lab/support/default-k3s/ways.ts'
import { onNode } from '../../../test/lab/support/lab-access.ts'
import { applyOnceTaken } from '../../../test/lab/support/metallb/site.ts'
import { busybox, manifestsFor } from '../../../test/lab/support/own-images.ts'
import { addressPool, advertisement } from '../../../test/support/metallb-objects.ts'

export const apiAddress = '192.168.77.10'
/** The only one of MetalLB's pool that is in use, by Traefik. */
export const ingressAddress = '192.168.77.240'

/** Without their tags, which are those of the archives. */
export const images = {
  busybox,
  postgres: 'docker.io/library/postgres',
  kubeVip: 'ghcr.io/kube-vip/kube-vip',
  csi: 'cr.yandex/crp9ftr22d26age3hulg/csi-s3',
  registrar: 'registry.k8s.io/sig-storage/csi-node-driver-registrar',
}

type Objects = Parameters<typeof toYaml>[0]
export const tagged = (lab: Lab, objects: Objects): Promise<string> => manifestsFor(lab, objects, Object.values(images))

export const env = (values: Record<string, string>) => Object.entries(values).map(([name, value]) => ({ name, value }))

/** A pod without requests gets almost no CPU while K3s or Cilium starts, which would look like a gap in the network. */
export const requesting = <T extends Container>(container: T) => ({
  ...container,
  resources: { requests: { cpu: '150m' } },
})

/** The workload, with more keys in the spec of its pods. */
export function withPodSpec<T extends Objects[number]>(workload: T, more: object): T {
  Object.assign(Object(workload.spec?.template).spec, more)
  return workload
}

/** In ARP mode, for the API alone. */
function kubeVip(): Objects {
  const metadata = { namespace: 'kube-system', name: 'kube-vip' }
  const rbac = 'rbac.authorization.k8s.io'
  const settings = { address: apiAddress, port: '6443', vip_interface: 'eth0', vip_subnet: '32', vip_arp: 'true' }
  const election = { cp_enable: 'true', cp_namespace: 'kube-system', vip_leaderelection: 'true' }
  const container = {
    name: 'kube-vip',
    image: images.kubeVip,
    args: ['manager'],
    env: env({ ...settings, ...election }),
    securityContext: { capabilities: { add: ['NET_ADMIN', 'NET_RAW'] } },
  }
  const binding = {
    apiVersion: `${rbac}/v1`,
    kind: 'ClusterRoleBinding',
    metadata: { name: metadata.name },
    roleRef: { apiGroup: rbac, kind: 'ClusterRole', name: 'cluster-admin' },
    subjects: [{ kind: 'ServiceAccount', ...metadata }],
  }
  const pods = daemonSet(metadata, [container], { hostNetwork: true })
  return [
    { apiVersion: 'v1', kind: 'ServiceAccount', metadata },
    binding,
    withPodSpec(pods, { serviceAccountName: metadata.name }),
  ]
}

export const sharedVolume = { storageClassName: 'csi-s3', accessModes: ['ReadWriteMany'] }

/** k8s-csi-s3 on s1 mounts a bucket with rclone, which a pod on s2 serves. Closing a file sends it there. */
function csiDriver(): Objects {
  const [driver, kubelet] = ['ru.yandex.s3.csi', '/var/lib/kubelet']
  const store = { namespace: 'storage', name: 's3' }
  const command = ['sh', '-c', 'mkdir -p /data/shared; exec rclone serve s3 /data --addr :9000 --auth-key lab,lab-key']
  const stringData = { accessKeyID: 'lab', secretAccessKey: 'lab-key', endpoint: 'http://s3.storage:9000' }
  const socket = { name: 'socket', mountPath: '/csi' }
  const registrar = {
    name: 'registrar',
    image: images.registrar,
    args: [`--kubelet-registration-path=${kubelet}/plugins/${driver}/csi.sock`, '--csi-address=/csi/csi.sock'],
    volumeMounts: [socket, { name: 'registry', mountPath: '/registration' }],
  }
  const plugin = {
    name: 'plugin',
    image: images.csi,
    args: ['--endpoint=unix:///csi/csi.sock', '--nodeid=s1'],
    env: env({ AWS_EC2_METADATA_DISABLED: 'true' }),
    securityContext: { privileged: true },
    volumeMounts: [socket, { name: 'kubelet', mountPath: kubelet, mountPropagation: 'Bidirectional' }],
  }
  const folders = { socket: `${kubelet}/plugins/${driver}`, registry: `${kubelet}/plugins_registry`, kubelet }
  const volumes = Object.entries(folders).map(([name, path]) => ({
    name,
    hostPath: { path, type: 'DirectoryOrCreate' },
  }))
  const options = '--vfs-cache-mode=off --s3-provider=Rclone --s3-no-check-bucket --dir-cache-time=1s --umask=000'
  const csi = {
    driver,
    volumeHandle: 'shared',
    nodeStageSecretRef: store,
    nodePublishSecretRef: store,
    volumeAttributes: { mounter: 'rclone', options },
  }
  const secret = { apiVersion: 'v1', kind: 'Secret', metadata: store, stringData }
  return [
    namespace(store.namespace),
    secret,
    deployment(store, [requesting({ name: 's3', image: images.csi, command })], { nodes: ['s2'] }),
    service(store, [{ port: 9000, targetPort: 9000 }]),
    { apiVersion: 'storage.k8s.io/v1', kind: 'CSIDriver', metadata: { name: driver }, spec: { attachRequired: false } },
    withPodSpec(daemonSet({ ...store, name: 'csi-s3' }, [registrar, requesting(plugin)], { nodes: ['s1'] }), {
      volumes,
    }),
    {
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name: 'shared' },
      spec: { ...sharedVolume, capacity: { storage: '1Gi' }, csi },
    },
  ]
}

/** Argo CD's web server would make these two, and its core has none. */
function forArgosCore(): Objects {
  const all = { clusterResourceWhitelist: [{ group: '*', kind: '*' }], destinations: [{ server: '*', namespace: '*' }] }
  const secret = { apiVersion: 'v1', kind: 'Secret', stringData: { 'server.secretkey': 'lab' } }
  return [
    { ...secret, metadata: { namespace: 'argocd', name: 'argocd-secret' } },
    {
      apiVersion: 'argoproj.io/v1alpha1',
      kind: 'AppProject',
      metadata: { namespace: 'argocd', name: 'default' },
      spec: { sourceRepos: ['*'], ...all },
    },
  ]
}

/** @param folder has the manifests that docs/testing.md names */
export async function installAddOns(lab: Lab, folder: string): Promise<void> {
  const manifest = (name: string) => readFileSync(join(folder, name), 'utf8')
  await onNode(lab, 's1', '[ -e /dev/fuse ] || mknod /dev/fuse c 10 229')
  await applyOnceTaken(lab, await tagged(lab, [...kubeVip(), ...csiDriver(), namespace('argocd')]))
  await applyOnceTaken(lab, manifest('metallb-native.yaml'))
  await applyOnceTaken(lab, manifest('flux-install.yaml'))
  await applyOnceTaken(lab, manifest('argocd-core-install.yaml'), ['apply', '--server-side', '--namespace=argocd'])
  await kubectl(lab, '-n argocd scale deployment argocd-applicationset-controller --replicas=0')
  await applyOnceTaken(lab, toYaml(forArgosCore()))
  const pool = [addressPool('lan', `${ingressAddress}-192.168.77.250`), advertisement('all')]
  await applyOnceTaken(lab, JSON.stringify({ apiVersion: 'v1', kind: 'List', items: pool }))
}
