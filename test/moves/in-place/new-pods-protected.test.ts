import { expect, test } from 'vitest'
import { untilNewPodsProtected } from '../../../src/moves/in-place/new-pods-protected.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

const ofKubeRouter = '-A FORWARD -m comment --comment "kube-router netpol - TEMCG2JMHZYE7H7T" -j KUBE-ROUTER-FORWARD\n'
const policy = {
  namespace: 'shop',
  name: 'all',
  spec: { podSelector: { matchLabels: {}, matchExpressions: [] }, policyTypes: ['Ingress'] },
}

/** One pod, which gets its address after 3 s. @returns how long the switch waits, and its notes */
async function waiting({ rulesAtS = 7, isAfterCommit = true, policies = [policy], hasAgent = true }) {
  const clock = new ToyClock()
  const beganMs = clock.nowMs()
  const seconds = () => (clock.nowMs() - beganMs) / 1000
  async function look() {
    const facts = someFacts()
    const [pod] = facts.kube.pods
    const node = facts.nodes[pod.node]
    const rules = seconds() < rulesAtS ? '' : `-A KUBE-ROUTER-FORWARD -d ${pod.ip}/32 -j KUBE-POD-FW-A\n`
    node.netfilter.rulesets['ip-nft'] = ofKubeRouter + rules
    node.handover = { network: 'cilium', uncommitted: isAfterCommit }
    const pods = [seconds() < 3 ? { ...pod, phase: 'Pending', ip: null } : pod]
    const cilium = { agents: [{ node: pod.node, ready: hasAgent }] }
    return { ...facts, kube: { ...facts.kube, pods, policies, cilium } }
  }
  const notes = new Map()
  await untilNewPodsProtected({ clock, look, nodes: { names: Object.keys(someFacts().nodes) } }, noting(notes))
  return [seconds(), ...notes.values()]
}

test('the switch waits until kube-router has rules for a pod that is starting', async () => {
  expect(await waiting({})).toEqual([7])
})

test('after 30 s it goes on, and names the pod', async () => {
  expect(await waiting({ rulesAtS: 99 })).toEqual([30, expect.stringContaining('no rules yet for shop/web-0')])
})

test.each([
  ['in the trial', { isAfterCommit: false }],
  ['for a pod without a policy', { policies: [{ ...policy, namespace: 'other' }] }],
  ['for a pod that no agent can start', { hasAgent: false }],
])('it does not wait %s', async (_name, how) => {
  expect(await waiting(how)).toEqual([0])
})
