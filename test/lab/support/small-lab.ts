import type { Lab, LabOptions } from '../../../src/lab/lab.ts'
import { app, clusterDns, daemonSet, policy, server, service, serving } from '../../../src/lab/scenarios/manifests.ts'
import type { Scenario } from '../../../src/lab/scenarios/scenario.ts'
import { freshLab } from './fresh-lab.ts'
import { servicesServed } from './workload.ts'

const [door, web] = ['door', 'web'].map((name) => ({ namespace: 'default', name }))

export const smallWorkload: Scenario = {
  summary: 'DNS, a host port on each node, and a Service behind a policy',
  minNodes: 1,
  workload: (nodes, images) => ({
    pods: nodes.length + 2,
    objects: [
      ...clusterDns(images.dns),
      daemonSet(door, [
        server('door', images.server, [{ name: 'web', containerPort: 8080, hostPort: 9100, protocol: 'TCP' }]),
      ]),
      serving(web, images.server),
      service(web, [{ port: 80, targetPort: 8080 }]),
      policy('default', 'web', {
        podSelector: app('web'),
        policyTypes: ['Ingress'],
        ingress: [{ from: [{ podSelector: app('door') }] }],
      }),
    ],
  }),
}

/** For a drill whose subject is not the workload. The probes' work grows with the square of the pods. */
export async function smallLab(options: LabOptions & { name: string }): Promise<Lab> {
  const lab = await freshLab({ ...options, twin: smallWorkload })
  await servicesServed(lab)
  return lab
}
