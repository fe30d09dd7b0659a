import { ringPods, ringWorkload } from './healthy.ts'
import { app, deployment, namespace, policy, service, serving, tcpPort, toDns, toInternet } from './manifests.ts'
import { churningJobs, gapOf, homeAssistant, named, refusalsAreHeard } from './parts.ts'
import type { Scenario } from './scenario.ts'

/**
 * The problem of `home` on a small scale. Three CronJobs create and delete pods every minute. Each change of a pod
 * makes kube-router sync, and at each sync the policies' chains are empty for a moment. All pods that a policy selects
 * are then refused at the same time, such as the one here that opens connections all the time.
 */
export const rejectGap: Scenario = {
  summary: 'CronJobs change pods, and at each change kube-router refuses allowed connections for some seconds',
  minNodes: 1,
  files: [refusalsAreHeard],
  fault: gapOf(4),
  workload: (nodes, images) => ({
    objects: [
      ...ringWorkload(images),
      ...['automation', 'infra', 'monitoring'].map((name) => namespace(name)),
      deployment(
        { namespace: 'automation', name: 'homeassistant' },
        [homeAssistant([named('vm-waker', 'automation', 80), named('traccar', 'automation', 80)])],
        { nodes: nodes.slice(0, 1) },
      ),
      // Its two targets: one on another node, and one that no policy selects.
      serving({ namespace: 'automation', name: 'vm-waker' }, images.server, { nodes: nodes.slice(-1) }),
      serving({ namespace: 'automation', name: 'traccar' }, images.server, { nodes: nodes.slice(0, 1) }),
      service({ namespace: 'automation', name: 'vm-waker' }, [{ port: 80, targetPort: 8080 }]),
      service({ namespace: 'automation', name: 'traccar' }, [{ port: 80, targetPort: 8080 }]),
      policy('automation', 'homeassistant', {
        podSelector: app('homeassistant'),
        policyTypes: ['Ingress', 'Egress'],
        ingress: [{ ports: [tcpPort(8123)] }],
        egress: [
          toDns,
          { to: [{ podSelector: app('vm-waker') }, { podSelector: app('traccar') }], ports: [tcpPort(8080)] },
          toInternet,
        ],
      }),
      policy('automation', 'vm-waker', {
        podSelector: app('vm-waker'),
        policyTypes: ['Ingress'],
        ingress: [{ from: [{ podSelector: app('homeassistant') }], ports: [tcpPort(8080)] }],
      }),
    ],
    pods: ringPods(nodes.length, images) + 3,
    trouble: churningJobs([
      ['infra', 'address-updater', 1],
      ['monitoring', 'logs-to-loki', 1],
      ['monitoring', 'usage-to-loki', 1],
    ]),
  }),
}
