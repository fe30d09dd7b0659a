/** What several runbooks have in common. */
import { phase, type RunbookContext } from '../src/library/authoring.ts'
import { builtin, onRollback, stagesOf, standingOf, valuesOverridden } from '../src/library/steps.ts'

/** Only the steps of the cluster's datastore are planned. */
export const datastoreBackup = [
  builtin['etcd-snapshot'](),
  builtin['sqlite-backup'](),
  builtin['database-confirmed'](),
  builtin['database-backup'](),
]

export const evidenceBefore = phase('evidence', 'Evidence before', [builtin['evidence-before']()])
/** The probes measure every outage from here on. */
export const backupsAndProbes = [builtin.backup(), datastoreBackup, onRollback['traffic-way-back'](), builtin.measure()]
export const safety = phase('safety', 'Safety', backupsAndProbes)
/** CronJobs and Flux are suspended until `unquiet`. */
export const quiet = phase('quiet', 'Quiet', [builtin.quiet()])

/** The end of a run that began with `evidenceBefore` and `safety`. */
export const verification = (options: { ifOpened: 'blocks' | 'warns' }) => [
  builtin.measured(),
  builtin['evidence-after'](),
  builtin['connectivity-kept'](options),
]

// From flannel to Cilium

export const moveChecks = ({ besideFlannel, nodeByNode = false }: { besideFlannel: boolean; nodeByNode?: boolean }) => [
  builtin['inventory-complete'](),
  builtin['cluster-whole'](),
  builtin['k3s-as-expected'](),
  builtin['api-found'](),
  builtin['rule-sets']({ besideFlannel }),
  builtin['ranges-free']({ besideFlannel }),
  builtin['installer-ready'](),
  builtin['values-fit'](),
  builtin['hosts-fit'](),
  builtin['kernels-fit'](),
  builtin['network-open'](),
  builtin['nobody-interferes'](),
  builtin['writes-allowed']({ nodeByNode }),
  builtin['pods-can-move'](),
  builtin['policies-same'](),
  builtin['flows-kept'](),
]

export const quietBeforeMove = phase('quiet', 'Quiet', [
  builtin['needs-tried'](),
  onRollback['services-way-back'](),
  builtin.quiet(),
  builtin['flows-recorded'](),
  builtin['policies-corrected'](),
])

export const moved = [builtin['pods-carried'](), builtin['leftovers-gone']()]

export const validateMove = phase('validate', 'Validate', [
  moved,
  builtin.unquiet(),
  verification({ ifOpened: 'blocks' }),
])

/** Whether a cluster is on Cilium, with the values that the inventory wants. */
export const isMoved = (context: RunbookContext): boolean =>
  standingOf(context.facts).state === 'cilium' &&
  stagesOf(context).length === 0 &&
  valuesOverridden(context).length === 0

// From Cilium to flannel

export const stopForFlannel = [
  phase('stop', 'Stop K3s', [builtin['stop-agents']({ flannel: 'on' }), builtin['stop-servers']({ flannel: 'on' })]),
  phase('flags', 'Flags', [builtin.flags({ flannel: 'on' })]),
]

export const startWithFlannel = phase('start', 'Start K3s', [
  builtin['start-servers']({ flannel: 'on' }),
  builtin['servers-settled']({ flannel: 'on' }),
  builtin['start-agents']({ flannel: 'on' }),
  builtin['nodes-heard']({ flannel: 'on' }),
])

// From kube-proxy to Cilium

/** `again`: an earlier step of the run has edited K3s' flags. */
export const kubeProxyOff = ({ again }: { again: boolean }) => [
  builtin['kube-proxy-off-kept'](),
  onRollback['kube-proxy-off-agents-back'](),
  onRollback['kube-proxy-off-servers-back'](),
  builtin['kube-proxy-off-flags']({ again }),
  builtin['kube-proxy-off-servers'](),
  builtin['kube-proxy-off-agents'](),
  builtin['kube-proxy-off-released'](),
  builtin['kube-proxy-rules'](),
  builtin['kube-proxy-gone'](),
]

// From one routing mode to another

export const changeRouting = (values: 'native' | 'tunnel' | 'repaired') => [
  phase('routing', 'Change the routing', [
    onRollback['agents-way-back']({ values }),
    builtin['routing-values']({ values }),
    builtin.agents({ values }),
    builtin.strategy({ values }),
  ]),
  phase('proof', 'Check the routing', [builtin['routing-in-force']({ values })]),
]
