import { someFacts } from '../../support/some-facts.ts'

const inventory =
  'cluster: {name: lab}\nnodes: [{name: s1, role: server, address: 127.0.0.1}]\ncilium: {version: 1.18.6}\n'
const emptyMaps = (count: number) => `[${'{},'.repeat(count - 1)}{}]`
const beside = (file: string, text: () => string) => () => ({ 'inventory.yaml': inventory, [file]: text() })
const withFacts = ['plan', '--facts', 'facts.json']
const tooMany = /is too large: it has more than 3,000,000 lists and maps/

/** Files that take a hundred times their size in memory if they are parsed and checked to their end. */
export const largeFiles = [
  { name: '45 MB of {} as facts', files: beside('facts.json', () => emptyMaps(15e6)), call: withFacts, said: tooMany },
  {
    name: '45 MB of {} as a plan',
    files: beside('plan.json', () => emptyMaps(15e6)),
    call: ['run', 'plan.json', '--yes'],
    said: tooMany,
  },
  {
    name: '45 MB of {} as a journal',
    files: beside('.migrate/lab/runs/one/journal.jsonl', () => `${emptyMaps(15e6)}\n`),
    call: ['status'],
    said: tooMany,
  },
  {
    name: '1.8 MB of empty pods',
    files: beside('facts.json', () => {
      const facts = someFacts()
      return JSON.stringify({ ...facts, kube: { ...facts.kube, pods: 'PODS' } }).replace('"PODS"', emptyMaps(6e5))
    }),
    call: withFacts,
    said: /facts\.json: kube\.pods\.0\./,
  },
  {
    name: '1.8 MB of {} as an inventory',
    files: beside('inventory.yaml', () => `nodes: ${emptyMaps(6e5)}`),
    call: withFacts,
    said: /is too large: it has more than 200,000 YAML tokens/,
  },
]
