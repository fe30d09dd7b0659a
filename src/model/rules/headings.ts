/** The steps of pre-flight, in their order. A plan has each step that has a rule about an effect of its runbook. */

export const headings = {
  'lifeboat-answers': {
    title: 'At least one server answers, and Cilium is unhealthy',
    why: 'This run needs only one server that answers. Other damage does not block it.',
  },
  'inventory-complete': {
    title: 'The inventory and the cluster agree',
    why: 'The run does not change a node that the inventory lacks.',
  },
  'cluster-whole': {
    title: 'The cluster is healthy enough for this run',
    why: "If something is broken already, you can't tell later whether the run broke it.",
  },
  'k3s-as-expected': {
    title: 'K3s is set up as this runbook expects',
    why: 'For each flag, the run edits the file whose value K3s uses.',
  },
  'restart-harmless': {
    title: 'A restart of K3s changes nothing else',
    why: "K3s applies all that has changed since its last start. The trial can't show that, and no rollback undoes it.",
  },
  'controller-off': {
    title: "Nothing writes kube-router's rules now",
    why: 'If kube-router still runs, its rules enforce your policies, and must stay.',
  },
  'api-found': {
    title: 'Every node reaches the API',
    why: 'Without the API no Cilium agent starts, and without a Cilium agent no pod starts.',
  },
  'cilium-removable': {
    title: 'Cilium can be uninstalled',
    why: 'Only the tool that installed Cilium can uninstall it.',
  },
  'rule-sets': {
    title: "migrate understands the nodes' firewall rules",
    why: 'migrate leaves a rule that it does not understand in place, where it could block traffic.',
  },
  'ranges-free': {
    title: "Cilium's pod range and tunnel port are free, and the MTU fits",
    why: "The pod range can't be changed later, and the tunnel fails silently if its port is in use.",
  },
  'installer-ready': {
    title: 'Cilium can be installed',
    why: 'A problem here would otherwise stop the run half-way.',
  },
  'hosts-fit': {
    title: 'The nodes have enough disk space, matching clocks and the needed programs',
    why: 'A problem here would otherwise stop the run half-way.',
  },
  'kernels-fit': {
    title: 'The kernels have what Cilium needs',
    why: 'If a Cilium agent cannot load its eBPF programs, no pod can start on its node.',
  },
  'network-open': {
    title: "The network between the nodes lets Cilium's traffic through",
    why: "If a firewall blocks one of Cilium's ports, Cilium seems broken.",
  },
  'nobody-interferes': {
    title: 'Nothing else changes the cluster during the run',
    why: 'An upgrade or a GitOps tool in the middle of the run would undo or break the move.',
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
    why: 'Cilium reads some policies differently, and silently drops the connections that kube-router rejects.',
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
  'cni-dirs': {
    title: 'K3s looks for CNI configurations in the same directory on every node',
    why: "Cilium's chart has one directory for all nodes.",
  },
  'database-confirmed': {
    title: 'You have backed up the external database',
    why: 'migrate cannot back up an external database.',
  },
  'left-alone': {
    title: 'List the stuck objects that this run leaves alone',
    why: 'For each object, the list says why it is left alone, and what you can do instead.',
  },
} as const

export type Heading = keyof typeof headings

/** Runbook files may name these ids. Their rules stand under other steps. */
export const emptyHeadings = [
  'api-answers',
  'clients-known',
  'control-plane-whole',
  'flags-known',
  'pods-unharmed',
  'services-still-fit',
  'stage-needs',
] as const
