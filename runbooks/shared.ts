/**
 * The steps that several runbooks have in common. `builtin[id]()` acts in the run, and `onRollback[id]()` acts only in a
 * rollback. A plan leaves out the steps that its cluster does not need.
 */
import { phase, type RunbookContext } from '../src/library/authoring.ts'
import { builtin, onRollback, stagesOf, standingOf, valuesOverridden } from '../src/library/steps.ts'

/** A plan has only the steps for the kind of datastore that its cluster uses. Each backup includes the server token. */
export const datastoreBackup = [
  builtin['etcd-snapshot'](), // with etcd: take a snapshot, check it, and copy it to the operator's machine
  builtin['sqlite-backup'](), // with SQLite: copy the database to the operator's machine, and check it
  builtin['database-backup'](), // with an external database: copy only the server token
]

export const evidenceBefore = phase('evidence', 'Evidence before', [
  builtin['evidence-before'](), // record which connections work, the REJECT counters, and all firewall rules
])

export const backupsAndProbes = [
  builtin.backup(), // copy every file and firewall rule that the run will change to the operator's machine
  datastoreBackup,
  onRollback['traffic-way-back'](), // check that the connections that worked before the run work again
  builtin.measure(), // start probes between pods, which measure every outage from here on
]
export const safety = phase('safety', 'Safety', backupsAndProbes)

export const quiet = phase('quiet', 'Quiet', [
  builtin.quiet({ podsRestart: false }), // suspend Flux, and CronJobs without a deadline, until the step `unquiet`
])

export const quietBeforeRestart = phase('quiet', 'Quiet', [
  quiet.steps,
  builtin['start-held'](), // if K3s' restarts would undo an edit or import image archives, keep them from that
])

/** The end of a run that began with `evidenceBefore` and `safety`. */
export const verification = [
  builtin.measured(), // stop the probes, and save the outages that they measured
  builtin['evidence-after'](), // record again which connections work
  builtin['connectivity-kept'](), // stop the run if a connection that worked fails, or a forbidden one works
]

// From flannel to Cilium

export const quietBeforeMove = phase('quiet', 'Quiet', [
  builtin['needs-tried'](), // check that SELinux and AppArmor let migrate's systemd units do their work
  onRollback['services-way-back'](), // make every node serve all Services again
  builtin.quiet(), // suspend CronJobs and Flux
  builtin['start-held'](), // if K3s' restarts would undo an edit or import image archives, keep them from that
  builtin['flows-recorded'](), // stop recording which workloads talk to each other on flannel
  builtin['policies-corrected'](), // only in a run of an earlier release: add the corrections of its plan
])

export const moved = [
  builtin['pods-carried'](), // check that every pod is on Cilium, and that every tunnel is up
  builtin['leftovers-gone'](), // check that nothing of flannel and kube-router is left
]

export const validateMove = phase('validate', 'Validate', [
  moved,
  builtin.unquiet(), // resume the CronJobs and Flux objects that `quiet` suspended
  verification,
  builtin['start-released'](), // end what `start-held` began
])

/** Whether a cluster is on Cilium, with the values that the inventory wants. */
export const isMoved = (context: RunbookContext): boolean =>
  standingOf(context.facts).state === 'cilium' &&
  stagesOf(context).length === 0 &&
  valuesOverridden(context).length === 0

// From Cilium to flannel

export const stopForFlannel = [
  phase('stop', 'Stop K3s', [
    builtin['stop-agents']({ flannel: 'on' }), // stop K3s on the agents
    builtin['stop-servers']({ flannel: 'on' }), // stop K3s on the servers
  ]),
  phase('flags', 'Flags', [
    builtin.flags({ flannel: 'on' }), // turn flannel and the policy controller on in K3s' configuration
  ]),
]

export const startWithFlannel = phase('start', 'Start K3s', [
  builtin['start-servers']({ flannel: 'on' }), // start K3s on the servers
  builtin['servers-settled']({ flannel: 'on' }), // wait until the datastore and the control plane are healthy
  builtin['start-agents']({ flannel: 'on' }), // start K3s on the agents
  builtin['nodes-heard']({ flannel: 'on' }), // wait until every node sends heartbeats, and runs with the new flags
])

// From kube-proxy to Cilium

/** `again`: an earlier step of the run has edited K3s' flags. */
export const kubeProxyOff = ({ again }: { again: boolean }) => [
  builtin['kube-proxy-off-kept'](), // let Services keep their endpoints while K3s restarts
  onRollback['kube-proxy-off-agents-back'](), // restart K3s on the agents, with kube-proxy
  onRollback['kube-proxy-off-servers-back'](), // restart K3s on the servers, with kube-proxy
  builtin['kube-proxy-off-flags']({ again }), // set disable-kube-proxy in K3s' configuration
  builtin['kube-proxy-off-servers'](), // restart K3s on the servers, one at a time
  builtin['kube-proxy-off-agents'](), // restart K3s on the agents, a few at a time
  builtin['kube-proxy-off-released'](), // restore any Service that the first step has left changed
  builtin['kube-proxy-rules'](), // remove kube-proxy's rules
  builtin['kube-proxy-gone'](), // check that kube-proxy runs nowhere, and has left nothing
]

// From one routing mode to another

/** `values` is the new routing mode. `repaired` is a tunnel, and lets Cilium replace kube-proxy if K3s runs without it. */
export const changeRouting = (values: 'native' | 'tunnel' | 'repaired') =>
  phase('routing', 'Change the routing', [
    onRollback['agents-way-back']({ values }), // restart Cilium's agents in their former mode
    builtin['routing-values']({ values }), // change the Helm values, without restarting Cilium's agents
    builtin.agents({ values }), // restart all of Cilium's agents at once
    builtin.strategy({ values }), // restore the update strategy of the agents' DaemonSet
  ])

export const checkRouting = (values: 'native' | 'tunnel' | 'repaired') =>
  phase('proof', 'Check the routing', [
    builtin['routing-in-force']({ values }), // check that every node routes in the new mode
  ])
