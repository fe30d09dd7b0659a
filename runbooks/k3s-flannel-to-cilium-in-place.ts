/**
 * Moves running pods from flannel and kube-router to Cilium. No pod restarts, no pod's address changes, and NetworkPolicies are
 * enforced at all times. Until the step `commit`, K3s is not touched, and a rollback puts the pods back on flannel in seconds.
 *
 * `builtin[id]()` is a step that ships with migrate. `onRollback[id]()` is a step that does nothing in the run, and acts only in
 * a rollback. A plan leaves out the steps that its cluster does not need.
 *
 * From top to bottom, the list is the run. A rollback has its own order, which brings the pods back to flannel first, and
 * continues past what is broken: src/rollback/rounds/order.ts.
 */
import { defineRunbook, phase } from '../src/library/authoring.ts'
import { builtin, onRollback } from '../src/library/steps.ts'
import { evidenceBefore, isMoved, moved, safety, verification } from './shared.ts'

export const inPlace = [
  // Cilium starts beside flannel. All traffic still uses flannel.
  phase('prepare', 'Prepare', [
    builtin['needs-tried'](), // check that SELinux and AppArmor let migrate's systemd units do their work
    builtin['origin-kept'](), // save the original state on each node, so that any machine can roll back
    onRollback['take-over-way-back'](), // after a take-over, remove what the other machine's stages have left
    builtin['flows-recorded'](), // stop recording which workloads talk to each other on flannel
    builtin['policies-corrected'](), // only in a run of an earlier release: add the corrections of its plan
    builtin.images(), // pull Cilium's images on every node
    builtin.decision(), // create the ConfigMap that tells the nodes which network to use: flannel, for the moment
    builtin.keeper(), // start the keeper, a service that keeps each node on the network that this ConfigMap names
    onRollback['cilium-way-back'](), // remove Cilium's interfaces, rules and files from the nodes
    builtin.canary(), // label one node, the canary, as the only one that may run Cilium
    onRollback['cilium-stop-way-back'](), // stop Cilium's operator and agents, even if helm is broken
    builtin['cilium-beside'](), // install Cilium, which starts on the canary and gets no pod yet
    builtin['canary-healthy'](), // wait until Cilium is healthy on the canary
    builtin['policies-allow-nodes'](), // only in a run of an earlier release: add the corrections of its plan
    builtin['policies-protected'](), // remove the admission policy of an earlier release
    builtin['cilium-on-the-rest'](), // start Cilium on all other nodes except one server, the lifeboat
    builtin['rest-healthy'](), // wait until Cilium is healthy on those nodes
    builtin['cilium-on-the-lifeboat'](), // start Cilium on that last server
    builtin['room-for-flannel'](), // check that the tc filter that keeps a pod on flannel runs before Cilium's programs
    builtin.adopt(), // create a Cilium endpoint for every running pod
  ]),
  phase('prove', 'Prove', [
    builtin['release-tried'](), // test on each node that this release of Cilium can take over open connections
    builtin.proved(), // check Cilium's endpoints, policies and tunnels before any packet depends on them
  ]),
  phase('switch', 'Switch', [
    builtin['flows-watched'](), // start recording which connections work on Cilium, and which it drops
    builtin.switch(), // move the traffic of all pods to Cilium, on all nodes at the same moment
    builtin['switch-measured'](), // stop the probes, and save how long the switch interrupted traffic
  ]),
  // The pods use Cilium, and flannel still runs. `migrate run --until trial` stops here for as long as you like.
  phase('trial', 'Trial', [
    builtin.trial(), // check that every connection that worked on flannel works on Cilium
  ]),
  // K3s restarts without flannel. From here on, a rollback must restart K3s too, and takes minutes.
  phase('commit', 'Commit', [
    builtin['flows-hold'](), // check that the traffic still works, and that Cilium drops no recorded connection
    builtin['start-held'](), // if K3s' restarts would undo an edit or import image archives, keep them from that
    builtin['trial-holds'](), // check that the cluster is still on Cilium, and healthy
    builtin.commit(), // check the traffic and a new pod once more, and then tell every node to stay on Cilium
    onRollback['commit-way-back'](), // get each node ready to start K3s with flannel again
    onRollback['cordon-left-behind'](), // cordon each node that must stay on Cilium, and move CoreDNS off it
    builtin['fresh-etcd-snapshot'](), // with etcd: take another snapshot, because the trial may have lasted for days
    builtin['fresh-sqlite-backup'](), // with SQLite: copy the database again
    builtin['measure-commit'](), // start the probes again, to measure what the restarts interrupt
    builtin['cronjobs-paused'](), // suspend CronJobs, because each restart of K3s waits until no Job runs on its node
    builtin['services-kept'](), // let Services keep their endpoints while a restarted kubelet calls its pods not ready
    onRollback['commit-agents-back'](), // restart K3s on the agents, with flannel
    onRollback['commit-servers-back'](), // restart K3s on the servers, with flannel
    builtin['commit-flags'](), // set flannel-backend: none and disable-network-policy in the servers' configuration
    builtin['commit-servers'](), // restart K3s on the servers, one at a time
    builtin['commit-agents'](), // restart K3s on the agents, a few at a time
    builtin['cronjobs-resumed'](), // end what `cronjobs-paused` began
  ]),
  phase('clean', 'Clean', [
    builtin['kube-router-rules'](), // remove kube-router's iptables rules and ipsets
    // flannel's bridge goes before flannel's rules, because packets that come from the bridge need those rules.
    builtin['flannel-files'](), // remove flannel's interfaces, routes and files
    builtin['flannel-rules'](), // remove flannel's iptables rules
    builtin['cilium-alone'](), // remove the Helm values that Cilium needed only beside flannel
    builtin['services-released'](), // restore any Service that `services-kept` has left changed
    builtin['keeper-gone'](), // remove the keeper from the nodes
    builtin['decision-gone'](), // delete the ConfigMap that named the network
    builtin['admission-ends'](), // remove the labels that let Cilium start node by node
  ]),
]

export const flannelToCiliumInPlace = defineRunbook({
  name: 'k3s-flannel-to-cilium-in-place',
  description: 'Move running pods from flannel and kube-router to Cilium, with their addresses and connections',
  startsFrom: ['flannel'],
  phases: () => [
    evidenceBefore, // record which connections work, to compare with later
    safety, // back up the nodes' files, their firewall rules and the datastore, and start probing between pods
    ...inPlace, // the move itself: the phases above
    phase('validate', 'Validate', [
      moved, // check that every pod is on Cilium, and that nothing of flannel is left
      verification, // stop if a connection that worked fails, or one that was refused works
      builtin['start-released'](), // end what `start-held` began
      builtin['flows-unwatched'](), // stop recording connections on the nodes
      builtin['origin-gone'](), // delete the original state that `origin-kept` saved on the nodes
    ]),
  ],
  finished: (context) => isMoved(context), // the plan is empty if the cluster is on Cilium already
})
