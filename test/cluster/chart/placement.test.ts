import { expect, test } from 'vitest'
import { someFacts } from '../../support/some-facts.ts'
import { valuesFit } from '../../support/stage-rules.ts'
import { contextWith } from './context.ts'

const role = 'node-role.kubernetes.io/'

/** Nodes with the labels of today's K3s. */
function judged(text: string, taints: Record<string, string> = {}): string {
  const facts = someFacts()
  for (const node of facts.kube.nodes) {
    node.labels = { 'kubernetes.io/os': 'linux', ...(node.name !== 'a1' && { [`${role}control-plane`]: 'true' }) }
    node.taints = [taints[node.name] ?? taints.all ?? []].flat()
  }
  return valuesFit(contextWith(text, {}, facts))
    .filter(({ id }) => id === 'values-nodes')
    .map(({ level, detail, fix }) => (level === 'fine' ? level : `${level} ${detail} => ${fix}`))
    .join('\n')
}

const requiring = (expression: string) =>
  `{nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [${expression}]}]}}}`
const onServers = `write operator.nodeSelector: { ${role}control-plane: "true" }`

test.each<[string, string, Record<string, string>?]>([
  [
    `operator: {nodeSelector: {${role}master: "true"}}`,
    `blocks v.yaml:1: operator.nodeSelector leaves no node for Cilium's operator, so it would not run => ${onServers}`,
  ],
  [`operator: {nodeSelector: {${role}control-plane: ""}}`, onServers],
  [`operator: {affinity: ${requiring(`{key: ${role}master, operator: Exists}`)}}`, 'operator.affinity leaves no node'],
  [`nodeSelector: {${role}control-plane: "true"}`, "nodeSelector keeps Cilium's agent off a1,"],
  ['tolerations: []', "tolerations keeps Cilium's agent off a1,", { a1: 'gpu=yes:NoSchedule' }],
  ['hubble: {relay: {enabled: true}}', 'hubble.relay.tolerations leaves no node', { all: 'mine:NoExecute' }],
  [
    `operator: {nodeSelector: {${role}control-plane: "true"}}`,
    'operator.tolerations leaves no node',
    { s1: 'CriticalAddonsOnly=true:NoExecute', s2: 'a:NoSchedule', s3: 'a:NoSchedule' },
  ],
])('%s is named before the run', (text, said, taints) => {
  expect(judged(text, taints)).toContain(said)
})

test.each<[string, Record<string, string>?]>([
  [`operator: {nodeSelector: {${role}control-plane: "true"}}`, { all: `${role}control-plane:NoSchedule` }],
  [`operator: {affinity: ${requiring(`{key: ${role}master, operator: DoesNotExist}`)}}`],
  [`affinity: ${requiring('{key: kubernetes.io/os, operator: In, values: [linux]}')}`],
  ['nodeSelector: {kubernetes.io/os: linux, gone: null}'],
  ['hubble: {relay: {enabled: false, nodeSelector: {a: b}}}'],
  ['hubble: {relay: {enabled: true, tolerations: [{key: a, value: b}]}}', { all: 'a=b:NoSchedule' }],
  ['tolerations: []', { a1: 'node.kubernetes.io/unschedulable:NoSchedule' }],
])('%s finds its nodes', (text, taints) => {
  expect(judged(text, taints)).toBe('fine')
})
