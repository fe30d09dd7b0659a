import { describe, expect, test } from 'vitest'
import type { Evidence } from '../../../src/evidence/baseline/evidence.ts'
import { flannelLeftovers } from '../../../src/evidence/diagnosis/flannel-leftovers.ts'
import { frozenRules } from '../../../src/evidence/diagnosis/frozen-rules.ts'
import { staleHostPorts } from '../../../src/evidence/diagnosis/stale-host-ports.ts'
import { twoBackends } from '../../../src/evidence/diagnosis/two-backends.ts'
import { unmanagedPods } from '../../../src/evidence/diagnosis/unmanaged-pods.ts'
import { vxlanPortClash } from '../../../src/evidence/diagnosis/vxlan-port-clash.ts'
import * as causes from './support/causes.ts'
import { fromMs, nodeOf, pod, refused, series } from './support/evidence.ts'

const setFlag = (evidence: Evidence, node: string, flag: string, value: string) => {
  nodeOf(evidence, node).k3s.flags[flag] = { value, from: 'default' }
}

describe('frozen rules', () => {
  test('rules are counted together with the jumps to their chains', () => {
    expect(frozenRules.judge(causes.frozenRules()).diagnosis?.figures[0]).toMatchObject({ value: 3, unit: 'rules' })
  })

  test('rules that still change are not frozen', () => {
    const evidence = causes.frozenRules()
    for (const samples of evidence.rejects) if (samples.node === 's2') samples.reconcilesMs = [fromMs]
    expect(frozenRules.judge(evidence).diagnosis).toBeNull()
  })

  test('the rules are in use if the controller is on for one server, or kube-router runs as a pod', () => {
    const on = causes.frozenRules()
    setFlag(on, 's3', 'disable-network-policy', 'false')
    expect(frozenRules.judge(on).diagnosis).toBeNull()
    const own = causes.frozenRules()
    own.facts.kube.pods.push(pod('kube-system', 'kube-router-x7k2p', 's2', { hostNetwork: true }))
    expect(frozenRules.judge(own).diagnosis).toBeNull()
  })
})

describe('flannel leftovers', () => {
  test('the rules are in use if flannel is on for one server, or runs as a pod', () => {
    const on = causes.flannelLeftovers()
    setFlag(on, 's1', 'flannel-backend', 'vxlan')
    expect(flannelLeftovers.judge(on).diagnosis).toBeNull()
    const own = causes.flannelLeftovers()
    own.facts.kube.pods.push(pod('kube-flannel', 'kube-flannel-ds-abcde', 's3', { hostNetwork: true }))
    expect(flannelLeftovers.judge(own).diagnosis).toBeNull()
  })
})

describe('stale host ports', () => {
  const alive = (evidence: Evidence, id: string, ready: boolean) => {
    const [first] = nodeOf(evidence, 'a1').sandboxes ?? []
    if (first) nodeOf(evidence, 'a1').sandboxes = [{ ...first, id, ready }]
  }

  test('the rule of an existing sandbox is not stale, even if the sandbox is not ready', () => {
    for (const ready of [true, false]) {
      const evidence = causes.staleHostPorts()
      alive(evidence, 'd'.repeat(64), ready)
      expect(staleHostPorts.judge(evidence).diagnosis).toBeNull()
    }
    expect(staleHostPorts.judge(causes.staleHostPorts()).diagnosis?.where).toEqual(['node a1: 80, 443'])
  })

  test.each(['Pending', 'Succeeded'])(
    'a port of a %s pod is left out, because the pod may be starting or ending',
    (phase) => {
      const evidence = causes.staleHostPorts()
      const job = pod('batch', 'import', 'a1', { hostPorts: [80], phase })
      evidence.facts.kube.pods.push(job)
      expect(staleHostPorts.judge(evidence).diagnosis).toBeNull()
      job.node = 's1'
      expect(staleHostPorts.judge(evidence).diagnosis?.where).toEqual(['node a1: 80, 443'])
    },
  )

  test('it is certain if a running pod uses the same port', () => {
    const evidence = causes.staleHostPorts()
    evidence.facts.kube.pods.push(pod('kube-system', 'svclb-traefik', 'a1', { hostPorts: [443] }))
    expect(staleHostPorts.judge(evidence).diagnosis?.confidence).toBe('certain')
  })

  test('it is unknown if containerd did not list its pods', () => {
    const evidence = causes.staleHostPorts()
    nodeOf(evidence, 'a1').sandboxes = null
    expect(staleHostPorts.judge(evidence)).toEqual({
      diagnosis: null,
      notMeasured: ['host ports of deleted pods on a1: its containerd did not list the running pods'],
    })
  })
})

describe('two backends', () => {
  test('it is more certain if programs use different backends and connections fail', () => {
    const evidence = causes.twoBackends()
    evidence.signals.s1?.iptables.push({ where: 'kube-system/x', version: '1.8.4', backend: 'legacy' })
    expect(twoBackends.judge(evidence).diagnosis?.confidence).toBe('likely')
    evidence.series.push(series({ from: 'a/b', fromNode: 's1', to: 'c/d', toNode: 's2' }, refused))
    expect(twoBackends.judge(evidence).diagnosis?.confidence).toBe('certain')
  })

  test("the kubelet's empty canary chains and rules of other programs do not count", () => {
    const evidence = causes.twoBackends()
    for (const rules of [
      '*mangle\n:KUBE-KUBELET-CANARY - [0:0]\nCOMMIT\n',
      '*filter\n:DOCKER - [0:0]\n-A DOCKER -j RETURN\nCOMMIT\n',
    ]) {
      nodeOf(evidence, 's1').netfilter.rulesets['ip-legacy'] = rules
      expect(twoBackends.judge(evidence).diagnosis).toBeNull()
    }
  })
})

describe('tunnels', () => {
  test('two tunnels on different ports do not clash', () => {
    const evidence = causes.vxlanPortClash()
    const link = nodeOf(evidence, 's2').network.links.find(({ name }) => name === 'cilium_vxlan')
    if (link) Object.assign(link, { up: true, vxlanPort: 8473 })
    expect(vxlanPortClash.judge(evidence).diagnosis).toBeNull()
  })

  test('a tunnel that is DOWN without another one is possibly a clash', () => {
    const evidence = causes.vxlanPortClash()
    nodeOf(evidence, 's2').network.links = nodeOf(evidence, 's2').network.links.filter(
      ({ name }) => name !== 'flannel.1',
    )
    expect(vxlanPortClash.judge(evidence).diagnosis?.confidence).toBe('possible')
  })
})

describe('unmanaged pods', () => {
  test('a pod with a Cilium endpoint is on the new network, whatever its address', () => {
    const evidence = causes.unmanagedPods()
    evidence.facts.kube.cilium.endpoints = [{ namespace: 'shop', name: 'web', ip: '10.42.1.7', state: 'ready' }]
    expect(unmanagedPods.judge(evidence).diagnosis).toBeNull()
  })

  test('pods that have ended do not count', () => {
    const evidence = causes.unmanagedPods()
    for (const one of evidence.facts.kube.pods) if (one.ip === '10.42.1.7') one.phase = 'Succeeded'
    expect(unmanagedPods.judge(evidence).diagnosis).toBeNull()
  })

  test('a new pod does not count yet, because its endpoint may still appear', () => {
    const evidence = causes.unmanagedPods()
    for (const one of evidence.facts.kube.pods) one.startedMs = Date.parse(evidence.facts.readAt) - 60_000
    expect(unmanagedPods.judge(evidence).diagnosis).toBeNull()
  })

  test('another CNI than Cilium is reported as not judged', () => {
    const evidence = causes.unmanagedPods()
    evidence.facts.kube.cilium.daemonSet = null
    expect(unmanagedPods.judge(evidence).notMeasured).toHaveLength(1)
  })
})
