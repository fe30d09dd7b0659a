import { expect, test } from 'vitest'
import { policySpecSchema } from '../../src/access/kube/policy-spec.ts'
import { type Finding, wholeFix } from '../../src/engine/model.ts'
import type { Inventory } from '../../src/inventory/schema.ts'
import type { Facts, NodeFacts } from '../../src/model/facts/facts.ts'
import { follow, isNoEdit } from '../support/advice.ts'
import { preflightOf } from '../support/rules.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

/** What all gates find that is not fine, when the cluster is as it should be but for this. Without the one that needs helm's answer. */
export function found(spoil: (facts: Facts, inventory: Inventory) => void, order = 'staged'): Finding[] {
  const [facts, inventory] = [structuredClone(someFacts()), structuredClone(someInventory)]
  spoil(facts, inventory)
  const name = inventory.cilium.move.kind === 'in-place' ? 'k3s-flannel-to-cilium-in-place' : 'k3s-flannel-to-cilium'
  return preflightOf(name, { inventory, facts }, name.endsWith('place') ? {} : { order }, [
    'values-fit',
    'handover-fits',
  ]).filter(({ level }) => level !== 'fine')
}

/** All that the checks of the default move find. */
export const foundInPlace = (facts: Facts, inventory: Inventory): Finding[] =>
  preflightOf('k3s-flannel-to-cilium-in-place', { inventory, facts })

export const on = (name: string, spoil: (node: Required<NodeFacts>) => void) => (facts: Facts) => {
  const node = facts.nodes[name]
  if (node) spoil(node as Required<NodeFacts>)
}
export const onServers = (spoil: (node: Required<NodeFacts>) => void) => (facts: Facts) => {
  for (const name of ['s1', 's2', 's3']) on(name, spoil)(facts)
}
export const values = (over: Inventory['cilium']['values']) => (_: Facts, inventory: Inventory) => {
  inventory.cilium.values = over
}
export const cilium = (over: Partial<Inventory['cilium']>) => (_: Facts, inventory: Inventory) => {
  Object.assign(inventory.cilium, over)
}
export const flag =
  (key: string, value: string, from = '/etc/rancher/k3s/config.yaml') =>
  (node: NodeFacts) => {
    node.k3s.flags[key] = { value, from }
  }
export const rules =
  (text: string, set: 'ip-nft' | 'ip-legacy' = 'ip-nft') =>
  (node: NodeFacts) => {
    node.netfilter.rulesets[set] = text
  }
export const obstacles = (over: Partial<NonNullable<Facts['obstacles']>>) => (facts: Facts) => {
  if (facts.obstacles) Object.assign(facts.obstacles, over)
}
export const policy = (spec: object) => (facts: Facts) => {
  facts.kube.policies.push({ namespace: 'shop', name: 'p', spec: policySpecSchema.parse(spec) })
}
export type Pod = Facts['kube']['pods'][number]
export const pod = (over: Partial<Pod>) => (facts: Facts) => {
  const [first] = facts.kube.pods
  if (first) facts.kube.pods.push({ ...first, ...over })
}
export const both =
  (...spoilers: ((facts: Facts, inventory: Inventory) => void)[]) =>
  (facts: Facts, inventory: Inventory) => {
    for (const spoil of spoilers) spoil(facts, inventory)
  }

export const filter = (lines: string) => `*filter\n:FORWARD DROP [0:0]\n:KUBE-FORWARD - [0:0]\n${lines}COMMIT\n`

export type Trap = [name: string, spoil: (facts: Facts, inventory: Inventory) => void, level: string, said: RegExp]

const advisesEdit = ({ level, kind, fix = '' }: Finding): boolean =>
  (level === 'blocks' || level === 'warns') && kind === undefined && !isNoEdit(fix)

/** Tests each fault alone, and the finding that reports it. If its advice is an edit, the edit must remove the finding. */
export function eachIsTold(traps: Trap[]): void {
  test.each(traps)('%s', (_, spoil, level, said) => {
    const told = found(spoil).filter((one) => said.test(`${one.detail} ${wholeFix(one) ?? ''}`))
    expect(told.map((finding) => finding.level)).toContain(level)
    for (const finding of told) if (finding.level !== 'fine') expect(finding.fix).toMatch(/\w/)
    const advised = told.filter(advisesEdit)
    if (advised.length === 0) return
    const known = found(spoil).map(({ id }) => id)
    const after = found((facts, inventory) => {
      spoil(facts, inventory)
      for (const finding of advised) follow(finding, facts, inventory)
    })
    const stays = (one: Finding) => advised.some(({ detail }) => detail === one.detail)
    expect(after.filter((one) => stays(one) || (one.level === 'blocks' && !known.includes(one.id)))).toEqual([])
  })
}
