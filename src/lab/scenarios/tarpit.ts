import {
  app,
  clusterDns,
  daemonSet,
  deployment,
  namespace,
  namespaceCalled,
  policy,
  server,
  service,
  tcp,
  tcpPort,
  toDns,
} from './manifests.ts'
import type { Scenario } from './scenario.ts'

/**
 * Nodes send only one ICMP error an hour to each address. So clients do not notice kube-router's refusals, and
 * forbidden connections hang. That is how Calico behaves, which drops packets, and with which this problem was
 * reported. With refusals, the ingress controller would try its next backend at once, and nobody would notice the
 * problem.
 */
const noIcmpErrors = {
  path: '/etc/sysctl.d/60-no-icmp-errors.conf',
  content: '# Hardening: send hardly any ICMP errors.\nnet.ipv4.icmp_ratelimit = 3600000\n',
  mode: 0o644,
} as const

const ingress = 'ingress-nginx'
const site = 'securek8s'

/**
 * An ingress controller runs on the host network, and a policy allows "the namespace of the ingress controller" to
 * reach the backends. But policies recognise pods by their addresses, and the controller has the address of its node.
 * It reaches backends on its own node, because nodes always reach their own pods. A connection to another node hangs,
 * and after 5 s (proxy-connect-timeout of ingress-nginx) the controller tries the next backend.
 *
 * Each of the two ingress nodes has one of the two backends, so half of the requests take 5 s.
 */
export const tarpit: Scenario = {
  summary: 'a NetworkPolicy blocks an ingress controller on the host network: half of the requests take 5 s',
  minNodes: 2,
  files: [noIcmpErrors],
  workload: (nodes, images) => {
    const workers = nodes.slice(-2)
    const web = server('web', images.server, [tcp(8088)])
    return {
      pods: 5 + nodes.length,
      objects: [
        ...[ingress, site, 'tools'].map((name) => namespace(name)),
        ...clusterDns(images.dns),
        deployment({ namespace: site, name: 'web', replicas: 2 }, [web], { nodes: workers, apart: true }),
        service({ namespace: site, name: 'web' }, [{ port: 80, targetPort: 8088 }]),
        // The controller connects to the pods themselves, not to the address of the Service.
        service({ namespace: site, name: 'web-endpoints', app: 'web', headless: true }, [
          { port: 8088, targetPort: 8088 },
        ]),
        daemonSet(
          { namespace: ingress, name: 'controller' },
          [
            {
              ...server('controller', { image: 'registry.k8s.io/ingress-nginx/controller:v1.12.1' }, [
                { name: 'http', containerPort: 80, hostPort: 80, protocol: 'TCP' },
              ]),
              env: [{ name: 'BACKEND', value: `web-endpoints.${site}.svc.cluster.local:8088` }],
            },
          ],
          { hostNetwork: true, nodes: workers },
        ),
        policy(site, 'default-deny', { podSelector: {}, policyTypes: ['Ingress', 'Egress'] }),
        policy(site, 'allow-ingress-controller', {
          podSelector: app('web'),
          policyTypes: ['Ingress'],
          ingress: [{ from: [{ namespaceSelector: namespaceCalled(ingress) }], ports: [tcpPort(8088)] }],
        }),
        policy(site, 'allow-dns', { podSelector: app('web'), policyTypes: ['Egress'], egress: [toDns] }),
        // Pods without a policy, on every node, to compare with.
        daemonSet({ namespace: 'tools', name: 'echo' }, [server('echo', images.server)]),
        service({ namespace: 'tools', name: 'echo' }, [{ port: 80, targetPort: 8080 }]),
      ],
    }
  },
}
