/**
 * Chart values that guard against trouble around a move, and are no part of it. A release that lacks only them needs no
 * change, and they are no drift: a plan that was made without them can be resumed.
 */

import { parseYaml } from '../../base/yaml-text.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../facts/facts.ts'
import { agentImage } from './images.ts'
import { protectingValues } from './node-addresses.ts'

/*
 * Kubernetes ends no namespace while an aggregated API is down, and K3s' Job would wait five minutes for
 * cilium-secrets. The chart of 1.17 can't annotate it. Doing without it would let the agents read every Secret.
 *
 * K3s points data/current at each release that it unpacks, so a link to its portmap outlasts an upgrade.
 */

type Values = Record<string, unknown>

/** With it, helm neither deletes the namespace cilium-secrets nor waits for that. */
export const keptByHelm = { 'helm.sh/resource-policy': 'keep', 'cni-migrate.io/deleted-by': 'migrate' }

const keys = ['defaultLBServiceIPAM', 'secretsNamespaceAnnotations'] as const

/** The safeguards that the inventory's own values leave to this program. */
export const safeguardKeys = ({ values }: CiliumSettings): string[] => keys.filter((key) => !(key in values))

/** They go under the inventory's values, which win. */
export const safeguards = (facts: Facts, cilium: CiliumSettings): Values => ({
  ...protectingValues(facts, cilium),
  ...(!('secretsNamespaceAnnotations' in cilium.values) && { secretsNamespaceAnnotations: keptByHelm }),
})

const portmapContainer = 'link-k3s-portmap'
const link = '/host/opt/cni/bin/portmap'
/** K3s points `current` at each release that it unpacks, so the link outlasts an upgrade. */
const plugin = '/var/lib/rancher/k3s/data/current/bin/portmap'

const initContainersOf = ({ extraInitContainers }: Values): unknown[] =>
  Array.isArray(extraInitContainers) ? extraInitContainers : []
const isOthers = (container: unknown): boolean => Object(container).name !== portmapContainer

/** Adds an init container that gives a node which joins later K3s' own portmap plugin. */
export const withPortmapLink = (values: Values, cilium: CiliumSettings): Values => ({
  ...values,
  extraInitContainers: [
    ...initContainersOf(values).filter(isOthers),
    {
      name: portmapContainer,
      image: agentImage(cilium),
      imagePullPolicy: 'IfNotPresent',
      // In the container, the link leads nowhere: only -L sees it.
      command: ['sh', '-c', `[ -e ${link} ] || [ -L ${link} ] || ln -s ${plugin} ${link}`],
      // As the chart's own container that writes to this folder.
      securityContext: { capabilities: { drop: ['ALL'] }, seLinuxOptions: { level: 's0', type: 'spc_t' } },
      volumeMounts: [{ name: 'cni-path', mountPath: '/host/opt/cni/bin' }],
    },
  ],
})

/** A person's list of init containers replaces the installed one. Ours stays in it. */
export function keepingPortmapLink(installed: Values, values: Values): Values {
  const ours = initContainersOf(installed).filter((one) => !isOthers(one))
  const containers = initContainersOf(values)
  return ours.length > 0 && containers.every(isOthers)
    ? { ...values, extraInitContainers: [...containers, ...ours] }
    : values
}

/** What values say apart from the safeguards. */
export function withoutSafeguards(text: string, safeguarding: readonly string[]): unknown {
  const values: unknown = parseYaml(text)
  if (typeof values !== 'object' || values === null) return values
  const rest: Values = Object.fromEntries(Object.entries(values).filter(([key]) => !safeguarding.includes(key)))
  const containers = initContainersOf(rest)
  if (containers.every(isOthers)) return rest
  rest.extraInitContainers = containers.filter(isOthers)
  if (containers.length === 1) delete rest.extraInitContainers
  return rest
}
