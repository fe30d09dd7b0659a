/** Edits of K3s' flags that its next start would apply. Those that a run itself changes or needs are in `flagsInForce`. */
import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about } from '../../model/steps/finding.ts'
import { atStart } from './flag-checks.ts'
import { isOwnDropIn } from './flag-edits.ts'
import { supported } from './known-flags.ts'

type Started = NonNullable<ReturnType<typeof atStart>>

interface Pending {
  name: string
  detail: string
}

/** A run's own drop-in is meant to remove an add-on. */
const addOnsRemoved = ({ k3s: { disabled = [] } }: NodeFacts, started: Started): Pending[] =>
  disabled
    .filter(({ value, from }) => !isOwnDropIn(from) && !started.disabled?.some((one) => one.value === value))
    .map(({ value, from }) => ({
      name: `add-on-removed:${value}`,
      detail: `${from} disables ${value}, but K3s runs without that setting. A restart would remove that add-on`,
    }))

/** The other add-ons have manifests, which restart-checks.ts looks at. */
const serviceLbStarts = ({ k3s }: NodeFacts, started: Started): Pending[] =>
  started.flags['disable+'] === undefined || k3s.flags['disable+'] !== undefined
    ? []
    : [
        {
          name: 'flag-applied:disable',
          detail:
            "K3s runs with servicelb disabled, but its files no longer say so. After a restart, ServiceLB would open the LoadBalancers' ports on the nodes",
        },
      ]

const harmOfChange: Readonly<Record<string, string>> = {
  'cluster-dns': 'running pods would keep the old address',
  'cluster-domain': 'the names of Services would stop resolving',
  'https-listen-port': "the API's clients would keep the old port",
  snapshotter: 'containerd would no longer find the layers that it has unpacked',
}

const flagsChanged = ({ k3s: { flags } }: NodeFacts, started: Started): Pending[] =>
  Object.entries(harmOfChange).flatMap(([key, harm]) => {
    // An agent lacks the servers' flags.
    if (flags[key] === undefined && supported[key]?.default !== null) return []
    const [next, running] = [flags[key]?.value ?? 'not set', started.flags[key]?.value ?? 'not set']
    const detail = `${key} is ${next} in the files, but K3s runs with it ${started.flags[key] ? `as ${running}` : running}. After a restart, ${harm}`
    return next === running ? [] : { name: `flag-applied:${key}`, detail }
  })

/** A new `node-ip` that names the node's address changes nothing. */
function addressChanges({ kube }: Facts, { name, k3s }: NodeFacts, started: Started): Pending[] {
  const [set, known] = [k3s.flags['node-ip'], kube.nodes.find((node) => node.name === name)?.internalIp]
  if (set === undefined || known === undefined || set.value.split(',').some((one) => one.trim() === known)) return []
  if (set.value === started.flags['node-ip']?.value) return []
  const detail = `node-ip is ${set.value} in ${set.from}, but the cluster knows ${name} as ${known}. A restart would change its address`
  return [{ name: 'flag-applied:node-ip', detail }]
}

export const nothingPending = (facts: Facts): Finding[] =>
  Object.values(facts.nodes).flatMap((node) => {
    const here = about('k3s-flags-applied', 'K3s runs with the flags in its files').on(node.name)
    const started = atStart(facts, node.name)
    if (started === null) return []
    const edits = [addOnsRemoved, serviceLbStarts, flagsChanged].flatMap((find) => find(node, started))
    return [...edits, ...addressChanges(facts, node, started)].map(({ name, detail }) =>
      here.harms([name], detail, `undo the edit. If you want it, first restart K3s on ${node.name} yourself`),
    )
  })
