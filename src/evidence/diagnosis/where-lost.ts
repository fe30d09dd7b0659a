/** Causes that follow from where the packets were last seen. They explain only what no closer cause does. */
import type { Evidence } from '../baseline/evidence.ts'
import { isToClusterDns } from '../baseline/observed/failures.ts'
import { type Connection, failedOf } from '../baseline/observed/schema.ts'
import type { Advice, Cause } from './diagnosis.ts'
import { isRefusedByKubeRouter } from './fresh-pods.ts'

/** One command for each Service, with its namespace and name. */
const forServices = (explained: readonly Connection[], text: string): Advice[] =>
  [...new Set(explained.flatMap(({ service }) => service ?? []))].slice(0, 3).map((service) => {
    const [namespace, name] = service.split('/')
    return { text: `${text} of ${service}:`, command: `kubectl -n ${namespace} describe service ${name}` }
  })

const nodesOf = (explained: readonly Connection[]) =>
  [...new Set(explained.flatMap(({ trace }) => [trace?.node ?? [], trace?.toNode ?? []].flat()))].sort().join(', ')

export const serviceWithoutPods: Cause = {
  id: 'service-without-pods',
  title: 'a Service has no ready pod',
  what: "Either the Service's selector matches no pod, none of its pods is ready, or none has a port with the name of its targetPort.",
  move: 'keeps-it',
  explains: ({ serviceLacks }) => serviceLacks === 'pods',
  disproof: 'the Service has endpoints while its clients fail',
  advice: (explained) => forServices(explained, "Compare the pods' labels with the selector"),
}

export const serverDown: Cause = {
  id: 'server-down',
  title: 'the server restarted, or was not ready',
  what: 'The connections failed for a part of the time, and so did a pod of their server. While a Service has no ready pod, the nodes refuse its clients.',
  move: 'keeps-it',
  explains: (one, { observed }) =>
    failedOf(one) < one.tried &&
    !(one.whileNew && one.trace?.refuser) &&
    !['client', 'between'].includes(one.trace?.place ?? '') &&
    (observed?.troubles ?? []).some(({ workload }) => workload === one.server),
  isCertain: () => false,
  disproof: 'the connections also fail while all pods of the server are ready',
  advice: (explained) =>
    [...new Set(explained.map(({ server }) => server.replace(/\/.*/, '')))].map((namespace) => ({
      text: 'Find out why the pod failed:',
      command: `kubectl -n ${namespace} events --types=Warning`,
    })),
}

export const wrongPort: Cause = {
  id: 'wrong-port',
  title: 'nothing listens on the port that is called',
  what: "Either the Service has no such port, or the server's kernel resets the connection. The client's port or the Service's targetPort may be wrong. The program may also have stopped, or listen only on 127.0.0.1.",
  move: 'keeps-it',
  explains: ({ serviceLacks, trace, failed }) =>
    serviceLacks === 'port' || (trace?.place === 'server' && failed.reset !== undefined),
  isCertain: ({ serviceLacks }) => serviceLacks === 'port',
  disproof: "`ss -ltn` in the server's pod shows that port",
  advice: (explained) => [
    { text: "Look in the server's log for the port on which it listens." },
    ...forServices(explained, 'Compare it with the ports'),
  ],
}

export const dnsForbidden: Cause = {
  id: 'dns-forbidden',
  title: "a NetworkPolicy forbids a pod's questions to the cluster's DNS",
  what: 'A policy for egress forbids all that it does not name, DNS included. The pod then resolves no name, not even those of the Services that it may call.',
  move: 'keeps-it',
  explains: (one) => one.policies === 'forbid' && isToClusterDns(one),
  disproof: 'the pod is meant to do without DNS',
  advice: () => [
    { text: "In the client's policy, allow egress to the namespace kube-system on port 53, for UDP and for TCP." },
  ],
}

const dnsErrors: Cause = {
  id: 'dns-errors',
  title: 'the DNS server gets the questions, and answers with errors or not at all',
  what: "Either its configuration is wrong, or it can't reach the API or the servers to which it forwards.",
  move: 'keeps-it',
  explains: ({ failed, port, trace }) =>
    failed['dns-error'] !== undefined || (port === 53 && trace?.place === 'server'),
  isCertain: ({ failed }) => failed['dns-error'] !== undefined,
  disproof: 'the same names resolve when you ask that server from its own node',
  advice: () => [{ text: "Read CoreDNS' log:", command: 'kubectl -n kube-system logs -l k8s-app=kube-dns' }],
}

const dnsUpstream: Cause = {
  id: 'dns-upstream',
  title: 'a DNS server outside the cluster does not answer',
  what: "If CoreDNS is the client, names outside the cluster do not resolve. By default it forwards them to the servers in the node's resolv.conf. In a cluster that has no such server on purpose, this does no harm.",
  move: 'keeps-it',
  explains: ({ port, trace }) => port === 53 && trace?.place === 'outside',
  disproof: 'that server answers other machines, and not this node',
  advice: (explained) => [
    { text: `Check which DNS servers ${nodesOf(explained)} should use:`, command: 'cat /etc/resolv.conf' },
  ],
}

/** The counters also rise for a pod's other clients, so they decide only where no refusal at all was logged. */
const isLogged = ({ observed, series }: Evidence) =>
  [...(observed?.connections ?? []), ...series].some(({ trace }) => trace?.refuser === 'kube-router')

const allowedRefused: Cause = {
  id: 'allowed-refused',
  title: 'kube-router refuses connections that the policies allow',
  what: "kube-router's rules on the node differ from the policies. It may have stopped updating them, or fail each time that it tries.",
  move: 'ends-it',
  explains: (one, evidence) =>
    one.policies === 'allow' &&
    (isLogged(evidence) ? one.trace?.refuser === 'kube-router' : isRefusedByKubeRouter(one, evidence)),
  isCertain: ({ trace }) => trace?.refuser === 'kube-router',
  disproof: '`migrate policies` shows that a policy forbids the connection',
  advice: () => [
    {
      text: "Look for kube-router's errors on the node. A restart of K3s there makes it write its rules again.",
      command: "journalctl -u k3s -u k3s-agent --since -1h | grep -i 'network.\\?polic'",
    },
    { text: 'Cilium replaces kube-router. Check whether the cluster is ready for it:', command: 'migrate preflight' },
  ],
  source: 'kube-router#2059, k3s#10053',
}

const betweenNodes: Cause = {
  id: 'between-nodes',
  title: 'packets are lost between two nodes',
  what: "One node sends the packets, and the other never gets them, or its answers don't come back. Either a firewall closes the tunnel's port, a route to the other node's pods is missing, or the network between the nodes loses packets.",
  move: 'unknown',
  explains: ({ trace }) => trace?.place === 'between',
  disproof: 'the same connections fail between two pods of one node',
  advice: (explained) => [
    {
      text: `On ${nodesOf(explained)}, each other node's pod range needs a route. Every firewall must pass the tunnel's UDP port: 8472 for flannel's VXLAN, 51820 for its WireGuard, and by default 8473 for Cilium.`,
      command: 'ip route; iptables-save -c | grep -E "DROP|REJECT"; nft list ruleset',
    },
  ],
}

const stoppedOnNode: Cause = {
  id: 'stopped-on-node',
  title: 'a node gets the packets, and does not pass them on',
  what: "Neither kube-router nor Cilium has logged these packets. Either a rule of the host's firewall stops them, the node has no route for them, or it does not forward packets.",
  move: 'unknown',
  explains: ({ trace }) => trace?.place === 'node' && trace.refuser === null,
  isCertain: () => false,
  disproof: "tcpdump on the server's interface shows the packets",
  advice: (explained) => [
    {
      text: `On ${nodesOf(explained)}, look for a rule whose counter rises, and for a missing route:`,
      command: 'iptables-save -c | grep -E "DROP|REJECT"; nft list ruleset; ip route; sysctl net.ipv4.ip_forward',
    },
  ],
}

export const largePackets: Cause = {
  id: 'large-packets',
  title: 'small packets pass, and large ones are lost',
  what: 'Connections open, and hang as soon as they carry much data. An interface or a firewall on the way takes only packets that are smaller than the MTU of the pods.',
  move: 'unknown',
  explains: ({ failed, trace }, { series }) =>
    failed['too-large'] !== undefined ||
    // With a trace, its small packets were lost too.
    (failed.stalled !== undefined && trace === null && series.some((one) => one.isLargeLost)),
  isCertain: ({ failed }) => failed['too-large'] !== undefined,
  disproof: "a ping that fills the pods' MTU passes between these pods",
  advice: () => [
    {
      text: "Compare the nodes' MTUs. With VXLAN, the network must carry 50 bytes more than the pods.",
      command: 'ip link',
    },
  ],
}

/** The first that fits explains a connection. */
export const byPlace: readonly Cause[] = [dnsErrors, dnsUpstream, allowedRefused, betweenNodes, stoppedOnNode]
