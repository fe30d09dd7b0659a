/** What is read on each node. */
import { z } from 'zod'
import { guardsFamily, guardsSchema } from '../changes/guard/facts.ts'
import { agentFamily, agentSchema } from '../cluster/cilium/degraded.ts'
import { etcdFamily, etcdHealthPart, etcdSchema } from '../cluster/datastore/facts.ts'
import { cniFamily, cniSchema } from '../cluster/host/cni.ts'
import { firewallFamily, firewallSchema } from '../cluster/host/firewall.ts'
import { hostFamily, hostSchema } from '../cluster/host/host.ts'
import { kernelFamily, kernelSchema } from '../cluster/host/kernel.ts'
import { networkFamily, networkSchema } from '../cluster/host/network.ts'
import { upkeepFamily, upkeepSchema } from '../cluster/host/upkeep.ts'
import { archivesFamily, archivesSchema } from '../cluster/k3s/archives.ts'
import { containerdFamily, containerdSchema } from '../cluster/k3s/containerd.ts'
import { cniDirsPart, k3sFamily, k3sSchema } from '../cluster/k3s/facts.ts'
import { loginsFamily, loginsSchema } from '../cluster/k3s/logins.ts'
import { manifestsFamily, manifestsSchema } from '../cluster/k3s/manifests.ts'
import { unitFamily, unitSchema } from '../cluster/k3s/unit.ts'
import { iptablesPart, netfilterFamily, netfilterSchema } from '../cluster/netfilter/facts.ts'
import {
  containersFamily,
  containersSchema,
  imagesFamily,
  imagesSchema,
  sandboxesFamily,
  sandboxesSchema,
} from '../cluster/pods/containerd.ts'
import { endpointsFamily, endpointsSchema } from '../cluster/policies/endpoints.ts'
import type { NodeFacts, NodeFamily, NodePart } from '../model/facts/facts.ts'
import type { Family, Part } from '../model/facts/family.ts'
import { handoverFamily, handoverSchema } from '../moves/in-place/facts.ts'
import { interfacesFamily, interfacesSchema } from '../moves/in-place/interfaces.ts'
import { movedFamily, movedSchema } from '../moves/in-place/moved-pods.ts'

const table = {
  host: { schema: hostSchema, ...hostFamily },
  unit: { schema: unitSchema, ...unitFamily },
  k3s: { schema: k3sSchema, ...k3sFamily },
  etcd: { schema: etcdSchema, ...etcdFamily },
  netfilter: { schema: netfilterSchema, ...netfilterFamily },
  network: { schema: networkSchema, ...networkFamily },
  cni: { schema: cniSchema, ...cniFamily },
  sandboxes: { schema: sandboxesSchema, ...sandboxesFamily },
  images: { schema: imagesSchema, ...imagesFamily },
  /** This and all that follow are absent in facts of an older version. */
  kernel: { schema: kernelSchema.exactOptional(), ...kernelFamily },
  firewall: { schema: firewallSchema.exactOptional(), ...firewallFamily },
  upkeep: { schema: upkeepSchema.exactOptional(), ...upkeepFamily },
  containers: { schema: containersSchema.exactOptional(), ...containersFamily },
  guards: { schema: guardsSchema.exactOptional(), ...guardsFamily },
  endpoints: { schema: endpointsSchema.exactOptional(), ...endpointsFamily },
  handover: { schema: handoverSchema.exactOptional(), ...handoverFamily },
  moved: { schema: movedSchema.exactOptional(), ...movedFamily },
  interfaces: { schema: interfacesSchema.exactOptional(), ...interfacesFamily },
  containerd: { schema: containerdSchema.exactOptional(), ...containerdFamily },
  agent: { schema: agentSchema.exactOptional(), ...agentFamily },
  manifests: { schema: manifestsSchema.exactOptional(), ...manifestsFamily },
  logins: { schema: loginsSchema.exactOptional(), ...loginsFamily },
  archives: { schema: archivesSchema.exactOptional(), ...archivesFamily },
}

export const families: { readonly [F in NodeFamily]: Family<Required<NodeFacts>[F]> & { schema: z.ZodType } } = table
export const nodeFamilies = Object.keys(families) as readonly NodeFamily[]

const schemas = Object.fromEntries(nodeFamilies.map((name) => [name, families[name].schema]))

/** One node's facts, by family. The compiler compares this schema with NodeFacts. */
export const nodeFactsSchema = z.object({
  name: z.string(),
  address: z.string(),
  ...(schemas as { [F in NodeFamily]: (typeof table)[F]['schema'] }),
}) satisfies z.ZodType<NodeFacts>

export const parts: Readonly<Record<NodePart, Part<NodeFamily>>> = {
  iptables: iptablesPart,
  'etcd-health': etcdHealthPart,
  'cni-dirs': cniDirsPart,
}

export const isNodePart = (name: string): name is NodePart => Object.hasOwn(parts, name)
