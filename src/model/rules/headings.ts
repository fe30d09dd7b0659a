/** The steps of pre-flight, in their order. A plan has each step that has a rule about an effect of its runbook. */

export const headings = {
  'restart-harmless': {
    title: 'A restart of K3s changes nothing else',
    why: "K3s applies all that has changed since its last start. The trial can't show that, and no rollback undoes it.",
  },
  'cilium-removable': {
    title: 'Cilium can be uninstalled',
    why: 'Only the tool that installed Cilium can uninstall it.',
  },
  'ranges-free': {
    title: "Cilium's pod range and tunnel port are free, and the MTU fits",
    why: "The pod range can't be changed later, and the tunnel fails silently if its port is in use.",
  },
  'installer-ready': {
    title: 'Cilium can be installed',
    why: 'A problem here would otherwise stop the run half-way.',
  },
  'writes-allowed': {
    title: 'The API accepts the writes of the run',
    why: 'An admission policy or a webhook would otherwise stop the run half-way. Each write is tried as a dry run.',
  },
  'agents-can-start': {
    title: "No admission webhook refuses new pods of Cilium's agents",
    why: "Cilium's agents are pods, and they may have to start while a webhook's pods are down.",
  },
  'pods-can-move': {
    title: 'Pods can move to the other network',
    why: 'A pod must survive its move, and keep every network feature that it uses today.',
  },
  'policies-same': {
    title: 'Policies will mean what they mean today',
    why: 'Cilium interprets ipBlock differently, and silently drops the connections that kube-router rejects.',
  },
  'flows-kept': {
    title: "The cluster's own traffic would work on Cilium",
    why: "migrate's probes test only chosen pairs of pods. The recorded flows show which connections your pods really make.",
  },
  'baseline-holds': {
    title: 'The paths that worked in the baseline still work',
    why: 'The run would take a path that is broken already for its own fault.',
  },
  'handover-fits': {
    title: 'Running pods can move to Cilium',
    why: 'No pod is restarted, so each must work with the interface that it has.',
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
export const emptyHeadings = ['clients-known', 'pods-unharmed', 'services-still-fit', 'stage-needs'] as const
