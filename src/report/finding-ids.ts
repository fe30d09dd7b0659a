import { z } from 'zod'
import type { Finding } from '../engine/model.ts'
import { findingSchema } from '../engine/records.ts'

/**
 * The id of each check, with every title that its findings have or had. `*` stands for what is filled in. Ids and titles are only
 * added: scripts rely on the ids, and stored plans and journals have the old titles.
 */
export const titlesById: Readonly<Record<string, readonly string[]>> = {
  // The cluster and K3s
  'inventory-complete': ['the inventory lists every node with its role'],
  'nodes-answer': ['every node answers'],
  'lifeboat-answers': ['the lifeboat answers', 'the server answers'],
  'api-answers': ['the Kubernetes API answers'],
  'facts-read': ['the facts can be read', 'facts could not be read'],
  'nodes-alive': ['every node is alive'],
  'control-plane-healthy': ['the API answers, and the control plane has its leaders', 'the control plane is healthy'],
  'datastore-healthy': ['every etcd member votes and is connected to the others', 'etcd is healthy'],
  'datastore-supported': ["K3s' datastore is embedded etcd", "K3s' datastore is known"],
  'k3s-snapshot-fault': ['K3s saves a snapshot on the server that is asked'],
  'database-backup': ['the external database has a backup'],
  'etcd-disk': ["etcd's disk is fast enough"],
  'server-loss': ['the cluster survives the loss of one server'],
  'k3s-runs': ['K3s runs on every node'],
  'k3s-stop-keeps-containers': ['containers keep running when K3s stops', 'containers go on running when K3s stops'],
  'k3s-same-version': ['all nodes run the same K3s version'],
  'k3s-without-flannel': ['K3s starts without flannel'],
  'k3s-data-dir': ['K3s keeps its data in *'],
  'k3s-on-path': ['k3s is on the PATH', 'k3s is found by its name'],
  'k3s-node-address': ['K3s will keep the address of its node'],
  'k3s-flags-applied': ['K3s runs with the flags in its files'],
  'k3s-flags-same': ['all servers have the same flags'],
  'k3s-flags-of-agents': ['agents have no server-only flags'],
  'k3s-flags-known': ["all of K3s' flags are known to work with this move"],
  'k3s-flags-writable': ["K3s' flags can be changed"],
  'containerd-config': ["containerd's configuration comes from K3s alone"],
  'api-reaches-pods': ['the API server can reach pods of Cilium'],
  'api-address': ['every node reaches the API at *:*'],
  'api-load-balancer': ['no load balancer or virtual address is affected'],
  'ipv4-only': ['pods and Services have only IPv4 addresses'],
  'api-virtual-address': ["the API's virtual address keeps working"],
  'kube-proxy-mode': ['kube-proxy uses iptables'],
  'flannel-vxlan': ['flannel uses VXLAN'],

  // Hosts
  clocks: ["the nodes' clocks agree"],
  programs: ['the nodes have the programs that migrate needs'],
  'disk-space': ['the disks have enough free space'],
  'node-names': ['every node can resolve the names of all nodes'],
  'automatic-upgrades': ['no automatic upgrade can start during the run'],
  'configuration-manager': ["no configuration manager writes the nodes' files during the run"],
  'networkd-routes': ['systemd-networkd does not remove routes of other programs'],
  'kernel-version': ['the kernel is new enough for Cilium *'],
  'kernel-options': ['the kernel has the options that Cilium uses'],
  'kernel-btf': ['the kernel has BTF'],
  'bpf-filesystem': ['the BPF file system is mounted'],
  'cgroup-v2': ['the kernel has cgroup v2'],
  'reverse-path-filter': ["reverse path filtering does not drop Cilium's packets"],
  'network-card': ['the network card does not corrupt tunnelled packets'],
  'flannel-device-settings': [
    "no setting applies only to flannel's network interfaces",
    "no setting applies only to flannel's network devices",
  ],
  'firewall-pods': ["the firewall allows Cilium's pods"],
  'firewall-services': ["firewalld lets Cilium's Services pass"],
  'firewall-reload': ['no firewall is reloaded during the run'],
  'ports-open': ['the ports between the nodes are open', '* is open between the nodes (*)'],
  'pod-traffic-path': ['pod traffic keeps its route between the nodes', 'pod traffic keeps its way between the nodes'],
  'one-segment': ['all nodes are in the same network segment'],
  'tailscale-tunnel': ["Cilium's tunnel stays inside Tailscale"],
  'iptables-backend': ['only one iptables backend is in use'],
  'iptables-restorable': ["iptables' tables have only rules that iptables can restore"],
  'foreign-rules': ['other firewall rules do not depend on flannel or kube-router'],
  'own-rules-accept': ["the nodes' own rules accept packets of Cilium's pods"],
  'kube-router-unused': ["kube-router's rules are unused"],
  'kube-router-gone': ['nothing of kube-router is left'],
  'flannel-gone': ['nothing of flannel and kube-router is left'],
  'flannel-tunnel': ["flannel's tunnel is up"],
  'pods-on-flannel': ['every pod is on flannel'],

  // Cilium
  'cni-folders': ['all nodes have their CNI files in the same folders'],
  'cni-config': ["containerd will use Cilium's CNI configuration"],
  'cni-plugins': ["pods use no CNI plugins besides K3s' own"],
  'cilium-agents': ['every node has a Cilium agent'],
  'cilium-healthy': ['Cilium is healthy where it runs'],
  'cilium-broken': ['Cilium does not work'],
  'cilium-crash-cause': ['the cause of the crashes is fixed', 'why the agents crashed'],
  'cilium-device': ['the network interface for Cilium is known', 'the network device for Cilium is known'],
  'vlans-reachable': ['tagged VLANs stay reachable'],
  'services-on-all-addresses': ["Services answer on all of a node's addresses"],
  'cilium-mtu': ["Cilium's MTU fits the network between the nodes"],
  'cilium-tunnel': ["Cilium's tunnel is up on every node"],
  'cilium-routes': ["every node has routes to the other nodes' pods"],
  'cilium-gone': ['nothing of Cilium is left'],
  'cilium-installer': ['cilium.install is what installed Cilium'],
  'cilium-foreign': ['no other Cilium is installed', 'there is no Cilium but that of migrate'],
  'cilium-admitted': ["kube-system admits Cilium's agents"],
  'cilium-understood': ['migrate can parse what the agents report', 'migrate understands what the agents say'],
  'cilium-uninstallable': ['Cilium can be uninstalled'],
  'cilium-kubernetes-version': ['Cilium * is tested with this Kubernetes'],
  'cilium-known-faults': [
    'no known bug of this Cilium release affects the cluster',
    'no known fault of this Cilium release touches the cluster',
  ],
  'cilium-images': ["the nodes' copies of Cilium's images are those that the chart names"],
  'cilium-config': ["the ConfigMap cilium-config matches the release's values"],
  'helm-program': ['helm runs on your machine'],
  'helm-controller': ["K3s' helm controller runs"],
  'values-safe': ['cilium.values do not break the migration'],
  'values-chart': ["Cilium's chart accepts the values of every stage"],
  'values-keys': ["Cilium's chart reads every key of your values"],
  'values-agents': ["Cilium's agents work with your values"],
  'values-nodes': ["the nodes' kernels and network carry your values"],
  'values-crds': ['the cluster has the CRDs that your values need'],
  'values-release': ['your file describes the release that is installed'],
  'values-writable': ["the values of Cilium's release can be changed"],
  'values-routing': ["the release's values work with *"],
  'values-reachable': ['a running cluster can arrive at your values'],
  'stages-proved': ['every stage is proved on a real cluster'],
  'chart-pods-ready': ["every pod of Cilium's chart is ready"],
  'values-without-kube-proxy': ["the release's values work without kube-proxy"],
  'pod-mtu': ['the MTU of running pods fits the tunnel', "running pods' packets fit into the tunnel"],
  'pods-on-cilium': ['every pod is on Cilium'],
  'pod-endpoints': ['every pod has its Cilium endpoint'],
  'in-trial': ['the cluster is in the trial'],
  'no-move-in-place': ['no move in place is under way'],
  'no-pod-on-cilium': ['no pod is on Cilium yet'],
  'ranges-free': [
    'pod range and tunnel port are free',
    "Cilium's pod range * is free",
    "UDP port * is free for Cilium's tunnel",
  ],
  'pod-range-size': ["Cilium's pod range has room for every node"],
  'pod-range-same': ["cilium.podCidr is Cilium's pod range"],
  'old-pod-range': ['no setting depends on the old pod range'],
  'addresses-movable': ['Cilium can take over the LoadBalancer addresses', 'Cilium is ready for the addresses'],
  'addresses-kept': ['every Service gets the address that the plan shows'],
  'addresses-reached': ['clients reach the node that announces an address'],
  'new-addresses-alike': ['new Services get addresses as before'],
  'metallb-stays-off': ['nothing switches MetalLB on again'],
  'host-ports-kept': ['host ports and ServiceLB keep working'],
  'portmap-iptables': ['the portmap plugin finds iptables'],
  'routing-not-native': ['Cilium does not route natively'],
  'routing-pod-addresses': ['the network between the nodes accepts pod addresses'],
  'routing-mode': [
    'every node has the interfaces and routes of the mode *',
    'every node has the links and routes of the mode *',
  ],
  'api-without-kube-proxy': ["Cilium's agents find the API without kube-proxy"],
  'session-affinity': ['clients stay with their pod'],
  'foretold-paths': ['pods reach NodePorts, host ports and external addresses'],
  'servicelb-bypassed': ['clients of ServiceLB reach their Service directly'],
  'moved-pods-forward': ['moved pods pass on packets of the full size'],
  'external-addresses': ['pods reach the external addresses of Services'],
  'node-port-range': ["Cilium's NodePorts leave the nodes enough ports"],
  'limits-without-kube-proxy': ['no limitation of Cilium without kube-proxy applies'],
  'kube-proxy-users': ['nobody else depends on kube-proxy'],
  'kube-proxy-gone': ["no node has kube-proxy's rules"],

  // Moving running pods
  'handover-release': [
    'running pods were moved with this Cilium before',
    'moving running pods is proved with this Cilium',
  ],
  'handover-settings': ['the settings of Cilium fit a move in place'],
  'handover-node': ['the node can hand its pods over'],
  'handover-pods': ['every pod can be handed over while it runs'],
  'handover-endpoints': ['every pod has a ready endpoint'],
  'handover-policy-maps': ['the policy maps in the kernel say what the NetworkPolicies say'],
  'handover-tunnel': ["Cilium's tunnel carries large packets"],
  'moved-pods': ["moved pods have the MTU and routes of Cilium's own"],
  'handover-switched': ['every node is switched to Cilium'],
  // Pods and policies
  'disruption-budgets': ['PodDisruptionBudgets allow a restart of their pods'],
  'grace-periods': ['pods terminate within * s', 'pods end within * s'],
  'pods-restart': ['every pod starts again after its sandbox was stopped'],
  'webhooks-reachable': ['the API servers reach the admission webhooks'],
  volumes: ['volumes keep working while pods restart'],
  'nfs-volumes': ['NFS volumes keep working'],
  gitops: ['no GitOps tool undoes changes during the run'],
  'jobs-paused': ['CronJobs and Flux are paused during the run'],
  'bandwidth-limits': ['bandwidth limits keep holding'],
  'pod-firewalls': ["no pod's firewall depends on flannel's subnet"],
  'pod-source-addresses': ['pods send only from their own address'],
  'node-local-dns': ['pods query the cluster DNS directly', 'pods ask the cluster DNS itself'],
  'nothing-stuck': ['nothing is stuck'],
  'stuck-can-be-freed': ['everything that is stuck can be freed'],
  'policies-same': ['policies allow the same connections under Cilium', 'policies allow the same as under kube-router'],
  'policies-node-ports': ['policies see the same clients behind NodePorts'],
  'policies-host-network': ['no policy selects pods on the host network'],
  'policies-sctp': ['Cilium lets SCTP through where pods need it'],
  'policies-denial': ['denied connections look the same under Cilium'],
  'policies-as-flags': ["policies are enforced as K3s' flags say"],
  'policies-enforced': ['NetworkPolicies are enforced'],
  'policy-maps': ["the kernel has the agents' policies"],

  // What works, before and after
  'recorded-before': ['the cluster was recorded before'],
  'pairs-kept': ['pairs that connected before connect now'],
  'pairs-still-closed': ['pairs that did not connect before still do not'],
  'pairs-allowed': ['pairs that policies allow connect'],
  'pairs-denied': ['pairs that policies deny do not connect'],
  'pairs-newly-denied': ['pairs that policies forbid no longer connect'],
  'pairs-tried': ['all recorded pairs were tried again'],
  dns: ['the cluster DNS answers pods of every namespace', 'the cluster DNS answers'],
  'host-ports': ['host ports forward to their pods', 'host ports lead to their pods'],
  'large-packets': ['large packets arrive on other nodes'],
  datagrams: ['small and large UDP datagrams arrive'],
  'state-tested': ['policies, DNS, host ports and large packets work', 'the cluster works at the end of the watch'],
  'reached-from-outside': [
    'clients outside the cluster reach the same Services over TCP',
    'clients outside the cluster reach it',
  ],
  'ways-tried': ['every traffic path was tested', 'every way was tried'],
  'ways-tried-again': ['all traffic paths that worked were tested again', 'all ways that worked were tried again'],
  'ways-compared': [
    'every traffic path into and out of the cluster was compared',
    'every way into and out of the cluster was compared',
  ],
  'way-pod-to-node': ['pods reach the nodes'],
  'way-node-to-pod': ['nodes reach the pods'],
  'way-host-port': ['host ports answer'],
  'way-node-port': ['NodePorts answer'],
  'way-load-balancer': ['LoadBalancer addresses answer'],
  'way-ingress': ['ingresses answer'],
  'way-aggregated-api': ['aggregated APIs answer'],
  'way-webhook': ['the API server reaches the admission webhooks'],
}

const known = Object.entries(titlesById).flatMap(([id, titles]) => titles.map((title) => ({ id, title })))
const exact = new Map(known.map(({ id, title }) => [title, id]))
const patterns = known.filter(({ title }) => title.includes('*'))

/** Without a regular expression, which a long title from a file could keep busy. */
function fits(title: string, pattern: string): boolean {
  const [first = '', ...rest] = pattern.split('*')
  const last = rest.pop() ?? ''
  const isInside = (part: string) => title.includes(part, first.length)
  return title.startsWith(first) && title.endsWith(last) && rest.every(isInside)
}

/** A finding with several titles, joined by commas, has the id of the first. `other`: a title that this release does not know. */
export const findingId = (title: string): string =>
  exact.get(title) ??
  patterns.find((one) => fits(title, one.title))?.id ??
  exact.get(title.split(', ', 1)[0] ?? '') ??
  'other'

/** A finding as `--json` prints it. */
export const printedFindingSchema = findingSchema.extend({
  id: z.string().describe('Names the check. It stays the same in later releases; the title may change.'),
})

/** Anything with findings, as `--json` prints it. */
export const withFindingIds = <T extends { findings: readonly Finding[] }>(report: T) => ({
  ...report,
  findings: report.findings.map((finding) => ({ id: findingId(finding.title), ...finding })),
})
