import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { kubeRouterRules } from '../../../src/cluster/netfilter/kube-router.ts'
import { applyRemoval, planRemoval, returnScript } from '../../../src/cluster/netfilter/removal.ts'
import { parse, print } from '../../../src/cluster/netfilter/ruleset.ts'
import { fixture, foreign, plant } from '../../cluster/netfilter/fixtures.ts'

const recorded = fixture('kube-router-2.6.3.rules')
const removal = planRemoval(parse(recorded), [kubeRouterRules])

type Chains = Record<string, string[]>

function rulesIn(chains: Chains, name: string): string[] {
  const rules = chains[name] ?? []
  chains[name] = rules
  return rules
}

/** The rules of each chain after `iptables-restore --noflush`. */
function restored(text: string, script: string): Chains {
  const chains: Chains = {}
  for (const table of parse(text))
    for (const { chain, text: rule } of table.rules) rulesIn(chains, `${table.name} ${chain}`).push(rule)
  let table = ''
  for (const line of script.split('\n')) {
    const [, chain = '', place = '', rest = ''] = /^-I (\S+) (\d+) (.*)$/.exec(line) ?? []
    if (line.startsWith('*')) table = line.slice(1)
    else if (line.startsWith('-A ')) rulesIn(chains, `${table} ${line.split(' ')[1]}`).push(line)
    else if (chain !== '') {
      const rules = rulesIn(chains, `${table} ${chain}`)
      const at = Number(place)
      if (at < 1 || at > rules.length + 1) throw new Error(`index of insertion too big: ${line}`)
      rules.splice(at - 1, 0, `-A ${chain} ${rest}`)
    }
  }
  return chains
}

/** The table filter with these rules, as text. */
function asText(chains: Chains): string {
  const own = Object.entries(chains).flatMap(([name, rules]) => (name.startsWith('filter ') ? [{ name, rules }] : []))
  const heads = own.map(({ name }) => `:${name.slice('filter '.length)} - [0:0]`)
  return `${['*filter', ...heads, ...own.flatMap(({ rules }) => rules), 'COMMIT'].join('\n')}\n`
}

test('removed rules return to their old places', () => {
  const text = plant(recorded, { filter: foreign.filter })
  const after = applyRemoval(parse(text), removal)
  expect(restored(print(after), '')).not.toEqual(restored(text, ''))
  expect(restored(print(after), returnScript(parse(text), after, removal))).toEqual(restored(text, ''))
})

test('rules that exist are not added again', () => {
  expect(returnScript(parse(recorded), parse(recorded), removal)).toBe('')
})

test('rules that others added in the meantime stay in their order', async () => {
  const added = fc.array(
    fc.record({
      chain: fc.constantFrom('INPUT', 'FORWARD', 'OUTPUT'),
      at: fc.nat(),
      port: fc.integer({ min: 1, max: 9 }),
    }),
    { maxLength: 6 },
  )
  await fc.assert(
    fc.property(added, fc.boolean(), (rules, isEmptied) => {
      const chains = restored(isEmptied ? '' : print(applyRemoval(parse(recorded), removal)), '')
      for (const { chain, at, port } of rules) {
        const list = rulesIn(chains, `filter ${chain}`)
        list.splice(at % (list.length + 1), 0, `-A ${chain} -p tcp -m tcp --dport ${port} -j ACCEPT`)
      }
      const now = asText(chains)
      const after = restored(now, returnScript(parse(recorded), parse(now), removal))
      for (const [name, list] of Object.entries(chains))
        expect(after[name]?.filter((rule) => list.includes(rule))).toEqual(list)
      const all = Object.values(after).flat()
      for (const rule of removal.filter?.rules ?? []) expect(all.filter((one) => one === rule)).toHaveLength(1)
      for (const chain of removal.filter?.chains ?? [])
        expect(after[`filter ${chain}`]).toEqual(restored(recorded, '')[`filter ${chain}`])
    }),
  )
})
