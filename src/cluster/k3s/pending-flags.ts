/** Edits of K3s' flags that its next start would apply. */
import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about } from '../../model/steps/finding.ts'
import { datastoreOf } from '../datastore/kind.ts'
import type { Flags } from './effective-flags.ts'
import { atStart } from './flag-checks.ts'
import { isOwnDropIn } from './flag-edits.ts'
import { isConfig } from './flags.ts'
import { compared, supported } from './known-flags.ts'

interface Pending {
  name: string
  detail: string
}

/** A run's own drop-in is meant to remove an add-on. */
const addOnsRemoved = ({ k3s: { disabled = [] } }: NodeFacts, started: Flags): Pending[] =>
  disabled
    .filter(({ value, from }) => !isOwnDropIn(from) && !started.disabled?.some((one) => one.value === value))
    .map(({ value, from }) => ({
      name: `add-on-removed:${value}`,
      detail: `${from} disables ${value}, but K3s runs without that setting. A restart would remove that add-on`,
    }))

/** The other add-ons have manifests, which restart-checks.ts looks at. */
const serviceLbStarts = ({ k3s }: NodeFacts, started: Flags): Pending[] =>
  started.flags['disable+'] === undefined || k3s.flags['disable+'] !== undefined
    ? []
    : [
        {
          name: 'flag-applied:disable',
          detail:
            "K3s runs with servicelb disabled, but its files no longer say so. After a restart, ServiceLB would open the LoadBalancers' ports on the nodes",
        },
      ]

/** Judged flags that no run changes, and whose change can harm with any value. */
const steady = [
  'cluster-dns',
  'cluster-domain',
  'disable-helm-controller',
  'https-listen-port',
  'node-ip',
  'service-node-port-range',
  'snapshotter',
]

/** systemd shows a unit's arguments without their quotes, so of a value with blanks only the first word is known. */
const isSame = (next: string | undefined, running: string | undefined): boolean =>
  next === running || (next !== undefined && next === running?.split(' ')[0])

/** Some edits only write down what is so already. */
function changesNothing(facts: Facts, name: string, key: string, next: string | undefined): boolean {
  if (key === 'cluster-init') return next === undefined || datastoreOf(facts) !== 'sqlite'
  const known = facts.kube.nodes.find((node) => node.name === name)?.internalIp
  return key === 'node-ip' && next?.split(',').some((one) => one.trim() === known) === true
}

function flagsChanged(
  { name, k3s: { flags, settings } }: NodeFacts,
  started: Flags,
  facts: Facts,
  more: readonly string[],
): Pending[] {
  // An agent lacks the servers' flags, and facts of an older version lack some more.
  const judged = [...steady, ...more].filter((key) => flags[key] !== undefined || supported[key]?.default === null)
  return [
    ...judged.map((key) => [key, flags[key]?.value, started.flags[key]?.value] as const),
    ...(settings ? compared : []).map((key) => [key, settings?.[key], started.settings[key]] as const),
  ]
    .filter(([key, next, running]) => !isSame(next, running) && !changesNothing(facts, name, key, next))
    .map(([key, next = 'not set', running = 'not set']) => ({
      name: `flag-applied:${key}`,
      detail: `${key} is ${next} in K3s' files, but was ${running} when K3s started. The run's restart would apply that edit, and no rollback undoes it`,
    }))
}

/** K3s does not record the address, which may have a password, and `node-args` lacks what a variable has set. */
function datastoreChanges({ k3s }: NodeFacts, started: Flags): Pending[] {
  const [next, running] = [k3s.flags['datastore-endpoint'], started.flags['datastore-endpoint']]
  if ((next === undefined) === (running === undefined) || (next && !isConfig(k3s, next.from))) return []
  const detail = `datastore-endpoint has ${next ? 'come into' : 'left'} K3s' files since K3s started. After a restart, K3s would use another datastore`
  return [{ name: 'flag-applied:datastore-endpoint', detail }]
}

/** @param more flags that pre-flight compares in `flagsInForce`, and that the run does not change from here on */
export const nothingPending = (facts: Facts, more: readonly string[] = []): Finding[] =>
  Object.values(facts.nodes).flatMap((node) => {
    const here = about('k3s-flags-applied', 'K3s runs with the flags in its files').on(node.name)
    const started = atStart(facts, node.name)
    if (started === null) return []
    return [
      ...addOnsRemoved(node, started),
      ...serviceLbStarts(node, started),
      ...flagsChanged(node, started, facts, more),
      ...datastoreChanges(node, started),
    ].map(({ name, detail }) =>
      here.harms([name], detail, `undo the edit. If you want it, first restart K3s on ${node.name} yourself`),
    )
  })
