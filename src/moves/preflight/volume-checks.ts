/** Whether volumes keep working when pods restart, or when Cilium replaces kube-proxy. Pure. */

import ipaddr from 'ipaddr.js'
import semver from 'semver'
import { podsBehind } from '../../access/kube/services.ts'
import { asBeforeMove, isMove } from '../../cluster/cilium/before-move.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, type Check, firstFew, harmTo, namesOf, orFine } from '../../model/steps/finding.ts'
import { notRead } from './pod-checks.ts'

const longhorn = 'driver.longhorn.io'
const untilDetached =
  '. Wait until all are detached: kubectl get volumes.longhorn.io -A. Leave Longhorn running: it replaces its own pods'

/**
 * Drivers whose storage is served by pods, and what a restart does to it.
 */
const servedByPods: Readonly<Record<string, string>> = {
  [longhorn]:
    'Longhorn: its engines and replicas find each other by pod addresses, so attached volumes turn faulted or read-only',
  'cstor.csi.openebs.io': 'OpenEBS: its targets are pods',
  'io.openebs.csi-mayastor': 'OpenEBS Mayastor: its targets are pods',
}

/** Volumes whose data is on the node itself, or on servers outside the cluster. Not iSCSI and SMB: their servers may be pods. */
const servedElsewhere = new Set([
  'local',
  'hostPath',
  'ebs.csi.aws.com',
  'efs.csi.aws.com',
  'disk.csi.azure.com',
  'file.csi.azure.com',
  'pd.csi.storage.gke.io',
  'csi.hetzner.cloud',
  'dobs.csi.digitalocean.com',
  'linodebs.csi.linode.com',
  'block.csi.vultr.com',
  'cinder.csi.openstack.org',
  'csi.vsphere.vmware.com',
  'csi.san.synology.com',
  'local.csi.openebs.io',
  'zfs.csi.openebs.io',
  'topolvm.io',
])

const isNfs = (kind: string) => kind === 'nfs' || kind === 'nfs.csi.k8s.io'
export const isCeph = (kind: string) => /\.(rbd|cephfs)\.csi\.ceph\.com$/.test(kind)

/** They serve a volume for many nodes by NFS, behind a Service. */
const sharesByNfs = [longhorn, 'pxd.portworx.com', 'robin']

type Volume = NonNullable<Facts['obstacles']>['volumes'][number]

/** A volume of a pod's own spec has no claim, and is named `NAMESPACE/WORKLOAD/VOLUME`. */
const volumesOf = ({ obstacles, kube }: Facts): Volume[] => [
  ...(obstacles?.volumes ?? []),
  ...kube.pods
    .filter((pod) => !hasEnded(pod))
    .flatMap((pod) =>
      (pod.inlineVolumes ?? []).map((one) => ({
        ...one,
        name: `${flowNameOf(pod)}/${one.name}`,
        claim: null,
        accessModes: [],
      })),
    ),
]

const claimsOf = (volumes: readonly Volume[]): string[] => [...new Set(volumes.map(({ claim, name }) => claim ?? name))]

const portOf = ({ kind, port }: Volume): number => port ?? (isNfs(kind) ? 2049 : kind === 'iscsi' ? 3260 : 445)

/**
 * By one of its addresses, or by its name in the cluster's DNS. A pod of a headless Service has its own name before that. An
 * external address counts only with the port, because Services share it with each other, and under ServiceLB with the node.
 */
function serviceOf({ kube }: Facts, volume: Volume) {
  const { server } = volume
  if (server === undefined) return undefined
  return kube.services.find(
    ({ namespace, name, clusterIp, clusterIp6, addresses = [], ports }) =>
      [clusterIp, clusterIp6, `${name}.${namespace}`].includes(server) ||
      (addresses.includes(server) && ports.some(({ port }) => port === portOf(volume))) ||
      `.${server}.`.includes(`.${name}.${namespace}.svc.`),
  )
}

function isServedByPod(facts: Facts, volume: Volume): boolean {
  const service = serviceOf(facts, volume)
  const { pods } = facts.kube
  const serving = service ? podsBehind(pods, service) : pods.filter(({ ip }) => ip && ip === volume.server)
  return serving.some(({ hostNetwork }) => !hostNetwork)
}

/**
 * The first build of each series of Ubuntu and RHEL with the fixes for cilium#21541. Source: Cilium's
 * Documentation/network/kubernetes/kubeproxy-free.rst, "Limitations".
 */
const firstFixed: readonly [series: RegExp, build: string][] = [
  [/^5\.4\.0-(\d+)-generic$/, '187'],
  [/^5\.15\.0-(\d+)-generic$/, '113'],
  [/^6\.5\.0-(\d+)-generic$/, '41'],
  [/^4\.18\.0-([\d.]+)\.el8/, '553.8.1'],
  [/^5\.14\.0-([\d.]+)\.el9/, '427.31.1'],
]

/** Of other kernels before 6.6, the release does not show what was backported. */
function nfsFixIn(kernel: string): 'fixed' | 'faulty' | 'unknown' {
  if (semver.satisfies(semver.coerce(kernel) ?? '', '>=6.6')) return 'fixed'
  for (const [series, first] of firstFixed) {
    const build = series.exec(kernel)?.[1]
    if (build !== undefined) return build.localeCompare(first, 'en', { numeric: true }) < 0 ? 'faulty' : 'fixed'
  }
  return 'unknown'
}

export const nfsKept: Check = about('nfs-volumes', 'NFS volumes keep working')

export function nfsThroughServices(facts: Facts): Finding[] {
  const { behind = [], perhaps = [] } = Object.groupBy(volumesOf(facts), (volume) => {
    const { kind, accessModes, server = '' } = volume
    if (sharesByNfs.includes(kind) && accessModes.includes('ReadWriteMany')) return 'behind'
    if (!isNfs(kind) && kind !== 'smb.csi.k8s.io') return 'not'
    return serviceOf(facts, volume) ? 'behind' : ipaddr.isValid(server) ? 'not' : 'perhaps'
  })
  const { faulty = [], unknown = [] } = Object.groupBy(Object.values(facts.nodes), ({ host }) => nfsFixIn(host.kernel))
  const [hanging, doubtful] =
    faulty.length > 0 ? [behind, perhaps] : [[], unknown.length > 0 ? [...behind, ...perhaps] : []]
  const nodes = firstFew((faulty.length > 0 ? faulty : unknown).map(({ name }) => name))
  const fix = `first update the kernel of ${nodes}, or keep kube-proxy. Linux 6.6, Ubuntu's 5.4.0-187, 5.15.0-113 and 6.5.0-41, and the updates of RHEL 8.10 and 9.4 have the fix`
  const open = [
    ...(faulty.length > 0 ? [] : [`the kernel of ${nodes} has the fix`]),
    ...(perhaps.length > 0 ? ['the servers are Services'] : []),
  ]
  // Only a kernel that is known to lack the fix makes a volume block.
  const found = notRead(nfsKept, facts, 'PersistentVolume').map((one) =>
    faulty.length > 0 ? one : nfsKept.unsure(one.detail, one.fix),
  )
  const hangs = `the servers of these volumes are Services, and the kernel of ${nodes} lacks the fix for cilium#21541. Without kube-proxy, their mounts hang once the server's pod is replaced`
  found.push(...harmTo(nfsKept, 'volume-hangs', claimsOf(hanging), hangs, fix))
  if (doubtful.length > 0)
    found.push(
      nfsKept.warns(
        `NFS and SMB can hang on some kernels when Cilium replaces kube-proxy and the server is a Service (cilium#21541). It is not known whether ${open.join(', or whether ')}. Volumes: ${firstFew(claimsOf(doubtful))}`,
        fix,
      ),
    )
  return orFine(found, nfsKept, 'none has a Service as its server, or the kernels have the fix for cilium#21541')
}

/** Why a restart of the pods makes this volume fail, if that is known. */
function whyFails(facts: Facts, volume: Volume, hasCephPods: boolean): string | undefined {
  if (isCeph(volume.kind) && hasCephPods) return 'Ceph: its monitors and OSDs are pods'
  return isServedByPod(facts, volume) ? `the server ${volume.server} is a pod that restarts` : servedByPods[volume.kind]
}

const volumesKept = about('volumes', 'volumes keep working while pods restart')

export function volumesSafe(facts: Facts): Finding[] {
  const volumes = volumesOf(facts)
  const hasCephPods = facts.kube.pods.some(({ name, hostNetwork }) => !hostNetwork && /(^|-)ceph-(mon|osd)-/.test(name))
  const scaleDown = 'take a backup, and scale the workloads that use these volumes to 0 before the move'
  const byCause = Map.groupBy(volumes, (volume) => whyFails(facts, volume, hasCephPods))
  const failing = [...byCause].flatMap(([why, those]) =>
    why === undefined
      ? []
      : volumesKept.harms(
          namesOf('volume-fails', claimsOf(those)),
          `${why}. Volumes: ${firstFew(claimsOf(those))}`,
          `${scaleDown}${those[0]?.kind === longhorn ? untilDetached : ''}. migrate can't see whether a volume is in use, so then accept its name`,
        ),
  )
  const doubtful = [...Map.groupBy(byCause.get(undefined) ?? [], ({ kind }) => kind)]
    .filter(([kind]) => !isNfs(kind) && !servedElsewhere.has(kind))
    .map(([kind, those]) =>
      volumesKept.unsure(
        `migrate does not know where the storage ${kind === 'other' ? 'of these volumes' : kind} is served. If pods serve it, its volumes can fail while these pods restart: ${firstFew(claimsOf(those))}`,
        `find out whether pods serve that storage. If they do, ${scaleDown}`,
      ),
    )
  return orFine(
    [...notRead(volumesKept, facts, 'PersistentVolume'), ...failing, ...doubtful],
    volumesKept,
    volumes.length === 0 ? 'no PersistentVolumes' : `${volumes.length} volumes, none known to be served by pods`,
  )
}

export const volumesKeepWorking: Rule = {
  checks: [volumesKept, nfsKept],
  accepts: {
    'volume-fails:NAMESPACE/CLAIM':
      "the pods that serve this volume restart, so it fails if it is in use. A volume in a pod's own spec is named `NAMESPACE/WORKLOAD/VOLUME`",
    'volume-hangs:NAMESPACE/CLAIM': "without kube-proxy, that NFS or SMB mount hangs once its server's pod is replaced",
    'not-read:KIND': 'the API did not list the volumes, so the run may harm one unseen',
  },
  about: ['restarts-pods'],
  step: 'pods-can-move',
  ...asBeforeMove(['kube', 'obstacles', 'host'], (now, run) => [
    ...volumesSafe(now),
    ...(isMove(run) && run.inventory.cilium.kubeProxyReplacement ? nfsThroughServices(now) : []),
  ]),
  reason:
    "Longhorn, OpenEBS, Rook and some NFS servers are pods, whose restart cuts their volumes off. Where Cilium replaces kube-proxy, older kernels also keep a mount at a pod that is gone. Linux 6.6 has the fix. The rule knows Ceph by `ceph-mon` and `ceph-osd` in its pods' names, and an NFS, SMB or iSCSI server by the address of a pod or a Service. It can't resolve a name outside the cluster's DNS.",
  remedy: 'Take a backup, and scale the workloads that use these volumes to 0. For NFS, update the kernels.',
  restsOn: { report: 'cilium#21541', own: 'the step pods' },
  examples: [
    {
      in: 'restarts',
      fires: { 'obstacles.volumes+': { name: 'pv', claim: 'web/data', kind: longhorn, accessModes: [] } },
      remedy: 'undo',
    },
  ],
}
