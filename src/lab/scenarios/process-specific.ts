import { shellFile } from '../../base/shell-file.ts'
import { clusterDns, deployment, namespace, service, serving } from './manifests.ts'
import { homeAssistant, named } from './parts.ts'
import type { Scenario } from './scenario.ts'

const breaker = shellFile(import.meta.url, './break-connecting.sh')

/**
 * A process in one pod stops all connections from that pod, again and again. Other pods on the same node work. The
 * cluster has no NetworkPolicy.
 */
export const processSpecific: Scenario = {
  summary: "a process in Home Assistant's pod stops all connections from that pod, again and again",
  minNodes: 2,
  workload: (nodes, images) => {
    const [first = '', second = first] = nodes
    return {
      pods: 5 + nodes.length,
      objects: [
        ...['automation', 'devices', 'tools'].map((name) => namespace(name)),
        ...clusterDns(images.dns),
        deployment(
          { namespace: 'automation', name: 'homeassistant' },
          [
            homeAssistant([named('ccu3', 'devices', 80), named('mosquitto', 'automation', 80)]),
            { name: 'go2rtc', ...images.job, command: ['bash', '-c', breaker] },
          ],
          { nodes: [first] },
        ),
        serving({ namespace: 'automation', name: 'mosquitto' }, images.server, { nodes: [first] }),
        serving({ namespace: 'devices', name: 'ccu3' }, images.server, { nodes: [second] }),
        // Pods to compare with: one on the same node, and one on each node.
        serving({ namespace: 'tools', name: 'netdebug' }, images.server, { nodes: [first] }),
        serving({ namespace: 'tools', name: 'web', replicas: nodes.length }, images.server, { apart: true }),
        service({ namespace: 'devices', name: 'ccu3' }, [{ port: 80, targetPort: 8080 }]),
        service({ namespace: 'automation', name: 'mosquitto' }, [{ port: 80, targetPort: 8080 }]),
        service({ namespace: 'tools', name: 'web' }, [{ port: 80, targetPort: 8080 }]),
      ],
    }
  },
}
