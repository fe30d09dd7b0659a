/** A table, as `ebtables-legacy -L` prints it, as base chains. Only what bridge-rules.ts asks of a rule is read. Pure. */
import { type Action, type BaseChain, type Condition, type Field, is, type Rule } from './rules.ts'

const program = 'ebtables-legacy'
const hooks = ['PREROUTING', 'INPUT', 'FORWARD', 'OUTPUT', 'POSTROUTING']

const fields = new Map<string, Field>([
  ['-i', 'in'],
  ['-o', 'out'],
  ['--ip-src', 'source'],
  ['--ip6-src', 'source'],
  ['--ip-dst', 'destination'],
  ['--ip6-dst', 'destination'],
])

const conditionsOf = (words: string): Condition[] =>
  [...words.matchAll(/(?<!\S)(-[io]|--logical-(?:in|out)|--ip6?-(?:src|dst)) (! )?(\S+)/g)].map(
    ([whole, option = '', not, given = '']) => {
      const [field, value] = [fields.get(option), given.replace(/\+$/, '*')]
      // A bridge is named as nft names it.
      if (field === undefined)
        return is('assumed', [`${option === '--logical-in' ? 'i' : 'o'}brname ${not ? '!= ' : ''}"${value}"`])
      const hasMask = /\/.*[.:]/.test(value)
      return hasMask ? is('assumed', [whole]) : is(field, [value], not !== undefined)
    },
  )

function actionOf(words: string, chains: readonly string[]): Action {
  const [, target = ''] = /(?<!\S)-j (\S+)/.exec(words) ?? []
  if (target === 'DROP' || /-target DROP$/.test(words)) return { kind: 'drop' }
  if (target === 'ACCEPT') return { kind: 'accept' }
  if (target === 'RETURN') return { kind: 'return' }
  return chains.includes(target) ? { kind: 'jump', chain: target } : { kind: 'other' }
}

export function chainsOfEbtables(table: string, listing: string): BaseChain[] {
  const blocks = listing.split(/^(?=Bridge chain: )/m).flatMap((block) => {
    const [header = '', ...lines] = block.split('\n').map((line) => line.trim())
    const [, name, policy] = /^Bridge chain: (\S+), entries: \d+, policy: (\w+)$/.exec(header) ?? []
    return name === undefined ? [] : [{ name, policy, lines: lines.filter(Boolean) }]
  })
  const names = blocks.map(({ name }) => name)
  const ruleOf = (command: string, line: string): Rule => {
    const words = line.replace(/"[^"]*"/g, '""')
    return {
      text: `${program} -t ${table} ${command} ${line}`,
      conditions: conditionsOf(words),
      action: actionOf(words, names),
    }
  }
  // The owner's chains have a policy too, so it is the last rule of each chain.
  const chains = new Map(
    blocks.map(({ name, policy, lines }): [string, Rule[]] => {
      const last: Rule = { text: `${program} -t ${table} -P ${name} DROP`, conditions: [], action: { kind: 'drop' } }
      return [name, [...lines.map((line) => ruleOf(`-A ${name}`, line)), ...(policy === 'DROP' ? [last] : [])]]
    }),
  )
  return names
    .filter((name) => hooks.includes(name))
    .map((name) => ({
      place: { program, table, chain: name },
      leading: 0,
      hook: name.toLowerCase(),
      priority: 0,
      conditions: [],
      rules: chains.get(name) ?? [],
      policy: null,
      chains,
      isSharedForward: false,
    }))
}
