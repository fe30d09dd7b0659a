import { z } from 'zod'
import { ciliumRuleSchema } from './cilium-policy.ts'
import { nodePolicySchema } from './correction.ts'
import { managerSchema } from './managed-by.ts'
import { policySpecSchema } from './policy-spec.ts'
import { protectedPolicySchema } from './protection.ts'

/** Marks what this run suspended, so that only that is resumed, also by another operator. */
export const suspendedAnnotation = 'cni-migrate.io/suspended'
/** The annotation's value when a controlled test suspended the object. Only the end of the test resumes it. */
export const suspendedByTest = 'controlled-test'
/** Marks a Service on which a run has set publishNotReadyAddresses. */
export const publishedAnnotation = 'cni-migrate.io/publishes-unready'

const labels = z.record(z.string(), z.string())

/** Among a pod's `ownNetwork`. */
export const bandwidthLimit = 'a bandwidth limit'

export const containerPortSchema = z.object({
  name: z.string().nullable(),
  port: z.number(),
  protocol: z.string(),
  hostPort: z.number().nullable(),
  /** The only address with this host port. Absent: all, or facts of an older version. */
  hostIp: z.string().exactOptional(),
})

/** What the Kubernetes API says, as far as it is used. Look at `reachable` first: if it is false, all lists are empty. */
export const kubeSchema = z.object({
  reachable: z.boolean(),
  /** Why the API is not reachable. */
  error: z.string().nullable(),
  version: z.string().nullable(),
  /** This machine's clock when the API was asked. Absent in facts of an older version. */
  askedMs: z.number().exactOptional(),
  nodes: z.array(
    z.object({
      name: z.string(),
      internalIp: z.string(),
      podCidr: z.string().nullable(),
      /** Only in a dual-stack cluster, like `ip6` of a pod and `clusterIp6` of a Service. */
      internalIp6: z.string().exactOptional(),
      podCidr6: z.string().exactOptional(),
      ready: z.boolean(),
      readyMessage: z.string(),
      /**
       * renewTime of the node's Lease: `Ready` alone is stale after a restart.
       */
      heartbeatMs: z.number().nullable(),
      unschedulable: z.boolean(),
      taints: z.array(z.string()),
      labels,
      annotations: labels,
      /** Status of the condition EtcdIsVoter; null: the node does not have it. */
      etcdVoter: z.string().nullable(),
      kubeletVersion: z.string(),
      /** Such as containerd://2.1.5-k3s1. Absent in facts of an older version. */
      runtime: z.string().exactOptional(),
      /** How many pods the kubelet accepts: 110, or its `max-pods`. Absent in facts of an older version. */
      mostPods: z.number().exactOptional(),
    }),
  ),
  pods: z.array(
    z.object({
      namespace: z.string(),
      name: z.string(),
      uid: z.string(),
      node: z.string().nullable(),
      phase: z.string(),
      ip: z.string().nullable(),
      ip6: z.string().exactOptional(),
      hostNetwork: z.boolean(),
      ready: z.boolean(),
      owner: z.string().nullable(),
      /** Always, OnFailure or Never. Absent in facts of an older version. */
      restartPolicy: z.string().exactOptional(),
      /** How long its containers may take to end. Absent in facts of an older version. */
      graceSeconds: z.number().exactOptional(),
      labels,
      /** TCP container ports. */
      ports: z.array(z.number()),
      /** TCP host ports. */
      hostPorts: z.array(z.number()),
      /** All container ports, of any protocol. Absent in facts of an older version. */
      containerPorts: z.array(containerPortSchema).exactOptional(),
      /** What it has beyond a plain veth, such as a bandwidth limit. Absent: nothing, or facts of an older version. */
      ownNetwork: z.string().exactOptional(),
      /** It runs gluetun's firewall, or has the right to route. Absent: neither, or facts of an older version. */
      managesNetwork: z.enum(['gluetun', 'may-route']).exactOptional(),
      /** A container has the rights and the settings of a VPN's client. Absent: none, or facts of an older version. */
      vpnClient: z.literal(true).exactOptional(),
      /** The ports at which gluetun admits every client. Absent: none shows in its spec, or facts of an older version. */
      vpnInputPorts: z.array(z.number()).exactOptional(),
      /** The NFS, SMB and iSCSI volumes of its own spec, which have no PersistentVolume. Absent: none, or facts of an older version. */
      inlineVolumes: z
        .array(z.object({ name: z.string(), kind: z.string(), server: z.string(), port: z.number().exactOptional() }))
        .exactOptional(),
      /** A container has a readiness or startup probe. Absent: none, or facts of an older version. */
      probed: z.literal(true).exactOptional(),
      /** It was deleted, and has not ended yet. Absent: it was not, or facts of an older version. */
      terminating: z.literal(true).exactOptional(),
      /** Why a container does not run yet. */
      waiting: z.string().nullable(),
      /** Of all its containers. */
      restarts: z.number(),
      startedMs: z.number().nullable(),
    }),
  ),
  namespaces: z.array(z.object({ name: z.string(), labels })),
  policies: z.array(
    z.object({
      namespace: z.string(),
      name: z.string(),
      spec: policySpecSchema,
      /** A move has added it. */
      isCorrection: z.literal(true).exactOptional(),
      /** The tool that deploys it. Absent: none has marked it, or facts of an older version. */
      manager: managerSchema.exactOptional(),
    }),
  ),
  /** Those whose change the admission policy of an earlier release refuses. Absent: it does not exist. */
  protectedPolicies: z.array(protectedPolicySchema).exactOptional(),
  services: z.array(
    z.object({
      namespace: z.string(),
      name: z.string(),
      type: z.string(),
      clusterIp: z.string().nullable(),
      clusterIp6: z.string().exactOptional(),
      ports: z.array(
        z.object({
          protocol: z.string(),
          port: z.number(),
          nodePort: z.number().nullable(),
          /** The pods' port: a number, or the name of a container port. Absent in facts of an older version. */
          targetPort: z.union([z.number(), z.string()]).exactOptional(),
        }),
      ),
      selector: labels,
      /** External and load balancer addresses. Absent: none, or facts of an older version. */
      addresses: z.array(z.string()).exactOptional(),
      /** Those of `addresses` that spec.externalIPs has. Absent: none, or facts of an older version. */
      externalIps: z.array(z.string()).exactOptional(),
      /** A client stays with one pod (sessionAffinity: ClientIP). Absent in facts of an older version. */
      sticky: z.boolean().exactOptional(),
      /** From outside, only nodes with a pod of it answer (externalTrafficPolicy: Local). Absent in facts of an older version. */
      localOnly: z.boolean().exactOptional(),
      /** Its trafficDistribution, or `Auto` for topology hints. Absent: neither, or facts of an older version. */
      distribution: z.string().exactOptional(),
      /** Who set publishNotReadyAddresses. Absent: nobody, or facts of an older version. */
      publishesUnready: z.enum(['ours', 'theirs']).exactOptional(),
    }),
  ),
  /** `ours`: has suspendedAnnotation, because migrate suspended it. */
  cronJobs: z.array(
    z.object({
      namespace: z.string(),
      name: z.string(),
      /** Five cron fields, or a name such as @hourly. */
      schedule: z.string(),
      /** It has `startingDeadlineSeconds`. */
      hasDeadline: z.literal(true).exactOptional(),
      suspended: z.boolean(),
      ours: z.boolean(),
      /** A controlled test suspended it (suspendedByTest). */
      byTest: z.literal(true).exactOptional(),
    }),
  ),
  /** Flux's Kustomizations and HelmReleases. Empty without Flux. */
  flux: z.array(
    z.object({
      kind: z.string(),
      apiVersion: z.string(),
      namespace: z.string(),
      name: z.string(),
      suspended: z.boolean(),
      ours: z.boolean(),
    }),
  ),
  leases: z.array(
    z.object({
      namespace: z.string(),
      name: z.string(),
      holder: z.string().nullable(),
      renewMs: z.number().nullable(),
    }),
  ),
  cilium: z.object({
    /** From the HelmChart object kube-system/cilium; without one, from helm's release. */
    chart: z
      .object({
        by: z.enum(['helm-chart-object', 'helm']),
        version: z.string().nullable(),
        /** YAML as it was written: compare its content, not its text. */
        values: z.string(),
      })
      .nullable(),
    /** ConfigMap kube-system/cilium-config. */
    config: labels.nullable(),
    /** Its keys that somebody has set by hand. Absent: none, or an earlier release read them. */
    editedKeys: z.array(z.string()).exactOptional(),
    daemonSet: z
      .object({
        desired: z.number(),
        ready: z.number(),
        updated: z.number(),
        generation: z.number(),
        observed: z.number(),
        /** RollingUpdate or OnDelete; absent in facts of an older version. */
        strategy: z.string().exactOptional(),
        /** The tag of the agents' image. Absent: it is no version, or facts of an older version. */
        version: z.string().exactOptional(),
      })
      .nullable(),
    agents: z.array(
      z.object({
        name: z.string(),
        node: z.string(),
        ready: z.boolean(),
        startedMs: z.number().nullable(),
        waiting: z.string().nullable(),
        restarts: z.number(),
        /** How its container ended that waits to be started again. Absent in facts of an older version. */
        ended: z.string().nullable().exactOptional(),
        annotations: labels,
      }),
    ),
    operatorReady: z.number(),
    /** Names of Cilium's CustomResourceDefinitions that the API serves, sorted. */
    kinds: z.array(z.string()),
    nodes: z.array(z.object({ name: z.string(), podCidrs: z.array(z.string()) })),
    endpoints: z.array(
      z.object({ namespace: z.string(), name: z.string(), ip: z.string().nullable(), state: z.string() }),
    ),
    /** Namespaces with a CiliumNetworkPolicy. Absent in facts of an older version. */
    policies: z.array(z.string()).exactOptional(),
    /** Of the policies of its own kinds. Absent: none, or facts of an older version. */
    rules: z.array(ciliumRuleSchema).exactOptional(),
    /** The CiliumNetworkPolicies that a move has added. `policies` and `rules` leave them out. Absent: none. */
    corrections: z.array(nodePolicySchema).exactOptional(),
  }),
})
export type KubeFacts = z.infer<typeof kubeSchema>
export type KubePod = KubeFacts['pods'][number]
