/** Cilium takes over Services wave by wave, beside kube-proxy. kube-proxy-steps.ts then removes what that leaves. */

import { askHost } from '../../cluster/host/requests.ts'
import { kubeProxyRuns } from '../../cluster/k3s/service-flags.ts'
import { needsDevices } from '../../cluster/values/devices.ts'
import { differences, isOn, taken, type Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { mergeValues } from '../../cluster/values/values.ts'
import { rollbackOnly, type StepTable, withOptions } from '../../model/steps/declare.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { minutes, onEveryNode } from '../../model/steps/step.ts'
import { outsideConnectionsEnd } from './cuts.ts'
import { devicePaths } from './settings.ts'
import { type StageDefinition, servesServices, stage } from './stage.ts'

/*
 * Going back to kube-proxy, a device's old program still forwards to a LoadBalancer address, and the tunnel's new one
 * no longer translates the answers. So the devices' programs go first. Source: Cilium 1.19.4
 * pkg/loadbalancer/reflectors/conversions.go.
 */

const notInReleaseTest = ['loadBalancer.serviceTopology', 'sctp.enabled']
/** With these, Cilium serves more of what kube-proxy serves. So they can't wait for a later stage. */
const likeKubeProxy = ['bpf.lbExternalClusterIP', 'nodePort.addresses', ...notInReleaseTest]

export const services: StageDefinition = {
  id: 'services',
  plan({ now, end, facts }) {
    if (!servesServices(end) || (servesServices(now) && !kubeProxyRuns(facts))) return null
    // Without kube-proxy, NodePorts answer only on Cilium's devices.
    const ports = ['nodePort.range', 'nodePort.autoProtectPortRange', 'nodePort.directRoutingDevice']
    const wanted = taken(now, end, ['kubeProxyReplacement', ...ports, ...devicePaths(now, end), ...likeKubeProxy])
    return {
      title: 'Cilium replaces kube-proxy',
      values: servesServices(now)
        ? wanted
        : mergeValues(
            { k8sServiceHost: '127.0.0.1', k8sServicePort: 6444, socketLB: { hostNamespaceOnly: true } },
            wanted,
          ),
      isTested: !differences(now, wanted).some((path) => notInReleaseTest.includes(path) && valueAt(end, path)),
      outage: outsideConnectionsEnd,
    }
  },
  effects: ['serves-services'],
}

const devicesFreed = onRollback({
  name: 'stage.devices-freed',
  how: "detach Cilium's programs for Services from the node's interfaces, so that kube-proxy gets the traffic from outside",
  async run({ nodes }, target) {
    await askHost(nodes.get(target), 'free-devices', {}, { mode: 'write', timeoutMs: 60_000 })
  },
})

/** What works in the programs of devices, although the agent starts without any. */
const useDevices = ['bandwidthManager.enabled', 'forceDeviceDetection']

/** Whether a node with these values can do without Cilium's programs on its devices. Raw options may turn anything on. */
function canFreeDevices(values: Values): boolean {
  const raw = ['extraArgs', 'extraEnv', 'extraConfig'].flatMap((path) => Object.keys(Object(valueAt(values, path))))
  return (
    raw.every((key) => key === 'cni-config') && !needsDevices(values) && !useDevices.some((path) => isOn(values, path))
  )
}

export const servicesSteps = {
  'stage-devices-freed': withOptions({ stage }, { undoneIn: 'stages' }, (given) =>
    rollbackOnly({
      title: "let kube-proxy serve external clients before Cilium's agents restart",
      why: 'When a Cilium agent restarts, it stops translating replies seconds before it stops forwarding requests.',
      operation: devicesFreed,
      ...onEveryNode,
      timeoutMs: minutes(1),
      when: () => canFreeDevices(given.stage.before),
    }),
  ),
} satisfies StepTable
