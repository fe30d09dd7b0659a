import { shellFile } from '../../base/shell-file.ts'
import { clusterDns, cronJob, daemonSet, namespace, service, serving } from './manifests.ts'
import type { Scenario } from './scenario.ts'

const agent = shellFile(import.meta.url, './second-rule-writer.sh')

/**
 * A second program writes rules on one node, and holds the xtables lock. kube-proxy waits for the lock and gives up
 * after 5 s, so its rules are out of date. The portmap plugin waits too, so pods with a host port stay in
 * ContainerCreating. The nodes have iptables-legacy, because iptables-nft uses no such lock.
 */
export const ruleConflict: Scenario = {
  summary: 'on one node a second CNI agent holds the xtables lock and damages rules: kube-proxy and new pods wait',
  minNodes: 2,
  iptables: 'legacy',
  workload: (nodes, images) => {
    const worst = nodes.slice(-1)
    const port = { port: 80, targetPort: 8080 }
    return {
      pods: 1 + 2 * nodes.length,
      objects: [
        ...['shop', 'batch'].map((name) => namespace(name)),
        ...clusterDns(images.dns),
        serving({ namespace: 'shop', name: 'web', replicas: nodes.length }, images.server, { apart: true }),
        serving({ namespace: 'shop', name: 'cli', replicas: nodes.length }, images.server, { apart: true }),
        service({ namespace: 'shop', name: 'web' }, [{ ...port, nodePort: 30_080 }]),
      ],
      trouble: [
        daemonSet(
          { namespace: 'kube-system', name: 'calico-node', labels: { 'k8s-app': 'calico-node' } },
          [{ name: 'calico-node', image: 'docker.io/calico/node:v3.30.3', command: ['bash', '-c', agent] }],
          { hostNetwork: true, nodes: worst },
        ),
        // Their pods are endpoints of Services, and have a host port.
        ...['import', 'export'].map((name, index) =>
          cronJob(
            { namespace: 'batch', name, schedule: '* * * * *' },
            { ...images.job, command: ['sleep', String(10 + 15 * index)] },
            [{ name: 'web', containerPort: 8080, hostPort: 9200 + index, protocol: 'TCP' }],
            { nodes: worst },
          ),
        ),
        ...['import', 'export'].map((name) => service({ namespace: 'batch', name }, [port])),
      ],
    }
  },
}
