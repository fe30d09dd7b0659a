/** The steps of pre-flight, in their order. A plan has each step that has a rule about an effect of its runbook. */

export const headings = {
  'restart-harmless': {
    title: 'A restart of K3s changes nothing else',
    why: "K3s applies all that has changed since its last start. The trial can't show that, and no rollback undoes it.",
  },
  'policies-same': {
    title: 'Policies will mean what they mean today',
    why: 'Cilium interprets ipBlock differently, and silently drops the connections that kube-router rejects.',
  },
  'values-fit': {
    title: "Cilium's chart, its agents and the nodes accept your values",
    why: 'A value that the chart refuses would stop the run half-way. A value that an agent refuses makes the agent crash.',
  },
  'release-fits': {
    title: "Cilium's release can be changed",
    why: 'A change of the values must change nothing else, and nothing may undo it.',
  },
  'config-unedited': {
    title: 'No installed value and no edit of cilium-config is lost',
    why: 'helm sets all values at once, and overwrites the ConfigMap.',
  },
  'stages-fit': {
    title: 'The values can be applied to this cluster while it runs',
    why: 'A problem with them would otherwise show only in the middle of the run.',
  },
  'network-fits': {
    title: 'The network between the nodes fits the routing',
    why: 'Without a tunnel, a route sends pod packets straight to the other node.',
  },
  'addresses-can-move': {
    title: 'LoadBalancer addresses can move to Cilium',
    why: 'As soon as Cilium has an address pool, it takes over every LoadBalancer Service that has no loadBalancerClass.',
  },
} as const

export type Heading = keyof typeof headings

/** Runbook files may name these ids. Their rules stand under other steps. */
export const emptyHeadings = ['services-still-fit', 'stage-needs'] as const
