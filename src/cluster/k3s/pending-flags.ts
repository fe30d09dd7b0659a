/** Edits of K3s' flags and files that its next start would apply. */

import { unlessThrown } from '../../base/errors.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { hasMarks, isMark } from '../../model/facts/secrets.ts'
import type { Rule, Situation } from '../../model/rules/rule.ts'
import { type About, firstFew, namesOf, onEachNode } from '../../model/steps/finding.ts'
import { datastoreOf } from '../datastore/kind.ts'
import { clusterDevice } from '../host/cluster-device.ts'
import type { Flags } from './effective-flags.ts'
import { namesDatastore } from './facts.ts'
import { applied, atStart, type Started, serverOnly, startedWith } from './flag-checks.ts'
import { argumentIn, isOwnDropIn } from './flag-edits.ts'
import { isConfig } from './flags.ts'
import { flagsSetBy } from './flags-set.ts'
import { compared, passingOn, supported } from './known-flags.ts'
import { isActive } from './unit.ts'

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
function serviceLbStarts({ name, k3s }: NodeFacts, started: Flags, { facts, made }: Situation): Pending[] {
  if (started.flags['disable+'] === undefined || k3s.flags['disable+'] !== undefined) return []
  // Unless the owner's own file had disabled ServiceLB, the run or its rollback brings it back on purpose.
  const from = facts.nodes[name]?.k3s.flags['disable+']?.from
  if (made.length > 0 && (from === undefined || isOwnDropIn(from))) return []
  const detail =
    "K3s runs with servicelb disabled, but its files no longer say so. After a restart, ServiceLB would open the LoadBalancers' ports on the nodes"
  return [{ name: 'flag-applied:disable', detail }]
}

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

/** The same, but facts without `passedOn` may lack them. */
const steadyToo = [
  'egress-selector-mode',
  'flannel-iface',
  'flannel-ipv6-masq',
  'lb-server-port',
  'server',
  'system-default-registry',
]

/** Older facts lack what a variable had set, and a value that comes from no configuration file may be from one. */
function mayBeVariable(k3s: NodeFacts['k3s'], started: Started, key: string): boolean {
  if (started.knowsVariables) return false
  const from = k3s.flags[key]?.from ?? 'default'
  const isInArgs = (started.flags[key]?.from ?? 'default') !== 'default'
  return supported[key]?.env !== undefined && !isInArgs && from !== 'default' && !isConfig(k3s, from)
}

/** systemd shows a unit's arguments without their quotes, so of a value with blanks only the first word is known. */
const isSame = (next: string | undefined, running: string | undefined): boolean =>
  next === running || (next !== undefined && next === running?.split(' ')[0])

/** Some edits only write down what is so already. */
function changesNothing(facts: Facts, name: string, key: string, next?: string, running?: string): boolean {
  // A server has joined once and for all. But with either flag, one on SQLite changes to etcd.
  if (key === 'cluster-init' || (key === 'server' && facts.nodes[name]?.unit.role === 'server'))
    return next === undefined || (key === 'server' && running !== undefined) || datastoreOf(facts) !== 'sqlite'
  // Whether K3s can start with that interface is judged in node-address.ts.
  if (key === 'flannel-iface') return next !== undefined && next === clusterDevice(facts, name)?.name
  const known = facts.kube.nodes.find((node) => node.name === name)?.internalIp
  return key === 'node-ip' && next?.split(',').some((one) => one.trim() === known) === true
}

const applies = "The run's restart would apply that edit, and no rollback undoes it"

function flagsChanged({ name, k3s }: NodeFacts, started: Started, facts: Facts, more: readonly string[]): Pending[] {
  const { flags, settings, passedOn } = k3s
  // An agent lacks the servers' flags, and facts of an older version lack some more.
  const judged = [...steady, ...(passedOn ? steadyToo : []), ...more].filter(
    (key) => (flags[key] !== undefined || supported[key]?.default === null) && !mayBeVariable(k3s, started, key),
  )
  // Older facts lack these although a file has them.
  const isUnread = (key: string) =>
    key.endsWith('-dns') &&
    settings?.[key] === undefined &&
    Object.values(k3s.files).some(({ text }) => text.replace(/#.*/g, '').includes(key))
  const others = compared.filter(
    (key) => settings && (passedOn || !key.startsWith('write-kubeconfig')) && !isUnread(key),
  )
  return [
    ...judged.map((key) => [key, flags[key]?.value, started.flags[key]?.value] as const),
    ...others.map((key) => [key, settings?.[key], started.settings[key]] as const),
  ]
    .filter(([key, next, running]) => !isSame(next, running) && !changesNothing(facts, name, key, next, running))
    .map(([key, next = 'not set', running = 'not set']) => ({
      name: `flag-applied:${key}`,
      detail: `${key} is ${next} in K3s' files, but was ${running} when K3s started. ${applies}`,
    }))
}

/** `--max-pods=200` and `max-pods=200` are the same. The words of a unit have lost their quotes. */
const plain = (entry: string): string => entry.replace(/^-+|"/g, '')
const keyOf = (entry: string): string => entry.split(/[=\s]/, 1)[0] ?? ''

/**
 * The keys whose entries differ. Masks hide the value of a secret or its whole entry, and not alike in the files and in the
 * annotation. So a masked value equals any other, and each masked entry stands for one entry of the other side.
 */
function keysChanged(next: readonly string[], running: readonly string[]): string[] {
  const isPair = (one: string, other: string) =>
    keyOf(one) === keyOf(other) && (isSame(one, other) || isSame(other, one) || hasMarks(one + other))
  const onlyIn = (these: readonly string[], those: readonly string[]) =>
    these
      .filter((one) => !isMark(one) && !those.some((other) => isPair(one, other)))
      .toSorted((a, b) => Number(hasMarks(b)) - Number(hasMarks(a)))
      .slice(those.filter(isMark).length)
  return [...new Set([...onlyIn(next, running), ...onlyIn(running, next)].map(keyOf))]
}

/** As `FLAG/KEY`. */
const entriesChanged = (passedOn: Flags['passedOn'], started: Flags): string[] =>
  passingOn.flatMap((flag) =>
    keysChanged((passedOn[flag] ?? []).map(plain), (started.passedOn[flag] ?? []).map(plain))
      .filter((key) => key !== 'v' && key !== 'vmodule')
      .map((key) => `${flag}/${key}`),
  )

/** The fact `editedArguments`. Facts hide most values, so this compares what the node and the API have answered. */
export function editedArguments(passedOn: Flags['passedOn'], annotations: Readonly<Record<string, string>>): string[] {
  const started = unlessThrown(() => startedWith(annotations))
  // What is no name of an argument may be a part of a secret.
  return started ? entriesChanged(passedOn, started).filter((entry) => /^[a-z-]+\/[a-z][a-z0-9-]*$/.test(entry)) : []
}

/** Names no value, because any may be a secret. */
const argumentsChanged = ({ k3s: { passedOn, editedArguments = [] } }: NodeFacts, started: Flags): Pending[] =>
  [...new Set([...(passedOn ? entriesChanged(passedOn, started) : []), ...editedArguments])].map((entry) => {
    const [flag, ...key] = entry.split('/')
    return {
      name: `flag-applied:${entry}`,
      detail: `${key.join('/')} under ${flag} has been added, changed or removed in K3s' files since K3s started. ${applies}`,
    }
  })

/** K3s writes each onto the Node at every start, and removes none: updateMutableLabels in pkg/agent/run.go. */
function labelsChanged({ name, k3s: { nodeLabels = {} } }: NodeFacts, { kube }: Facts): Pending[] {
  const live = kube.nodes.find((node) => node.name === name)?.labels
  if (live === undefined) return []
  return Object.entries(nodeLabels)
    .filter(([key, value]) => !hasMarks(key) && (hasMarks(value) ? live[key] === undefined : live[key] !== value))
    .map(([key, value]) => ({
      name: `flag-applied:node-label/${key}`,
      detail: `node-label has ${key}=${value} in K3s' files, but the Node ${live[key] === undefined ? 'lacks that label' : `has ${key}=${live[key]}`}. The run's restart would label the Node as the files say, which can start or end pods there`,
    }))
}

const filesChanged = ({ k3s: { newerFiles = [] } }: NodeFacts): Pending[] =>
  newerFiles.map((path) => ({
    name: `file-applied:${path}`,
    detail: `${path} has been written or deleted since K3s started. If that has changed what K3s reads, the run's restart would apply the change, and no rollback undoes it`,
  }))

/** K3s does not record the address, which may have a password. */
function datastoreChanges({ k3s, etcd }: NodeFacts, started: Started): Pending[] {
  const [next, running] = [k3s.flags['datastore-endpoint'], started.flags['datastore-endpoint']]
  if ((next === undefined) === (running === undefined) || mayBeVariable(k3s, started, 'datastore-endpoint')) return []
  // K3s masks an empty value too. With a datastore of its own, it was empty at the start as it is now.
  const isEmpty = !next && Object.values(k3s.files).some(({ text }) => namesDatastore(text))
  if (isEmpty && (etcd?.initialized || etcd?.sqliteSizeBytes)) return []
  const detail = `datastore-endpoint has ${next ? 'come into' : 'left'} K3s' files since K3s started. After a restart, K3s would use another datastore`
  return [{ name: 'flag-applied:datastore-endpoint', detail }]
}

/** Whether the run has written this file itself since K3s started: with other flags than K3s runs with, or back as it was. */
function isWrittenByRun({ name, k3s }: NodeFacts, path: string, started: Flags, { facts, made }: Situation): boolean {
  const own = flagsSetBy(made).filter((one) => one.target === name && one.path === path)
  const isRestored = k3s.files[path]?.text === facts.nodes[name]?.k3s.files[path]?.text
  return own.some(({ key }) => isRestored || k3s.flags[key]?.value !== started.flags[key]?.value)
}

/** K3s also wipes the address from its process's arguments, so only the time of its file can show an edit. */
function datastoreMayChange(facts: Facts, node: NodeFacts, started: Flags | null, run: Situation): Pending[] {
  if (node.unit.role !== 'server' || datastoreOf(facts) !== 'external') return []
  return (node.k3s.newerDatastoreFiles ?? [])
    .filter((path) => started === null || !isWrittenByRun(node, path, started, run))
    .map((path) => ({
      name: `file-applied:${path}`,
      detail: `${path} has the address of the datastore, and has been written since K3s started. If that address has changed, K3s would use another datastore after the run's restart, or fail to start`,
    }))
}

/** A run or its rollback may have been interrupted between its edit of the unit and the reload. */
function isOwnEdit({ name, k3s: { files, flags } }: NodeFacts, path: string, { facts, made }: Situation): boolean {
  const text = files[path]?.text ?? ''
  const isRestored = text === facts.nodes[name]?.k3s.files[path]?.text
  return (
    made.length > 0 &&
    serverOnly.some((key) => flags[key]?.from === path && (isRestored || argumentIn(text, key) !== flags[key].value))
  )
}

/** The flags are read from what systemd has loaded, and a run makes systemd reload. */
function unitLoaded(node: NodeFacts, run: Situation, here: About): Finding[] {
  const paths = node.k3s.unloadedFiles?.filter((path) => !isOwnEdit(node, path, run)) ?? []
  if (paths.length === 0) return []
  const detail = `systemd on ${node.name} has not loaded an edit of ${firstFew(paths)}, so it is not known with which flags K3s would restart`
  return [here.harms(namesOf('file-applied', paths), detail, `on ${node.name}: systemctl daemon-reload`)]
}

/** Without the annotation, `editsPending` finds no edit of a flag. K3s writes it only if its node-config-hash differs. */
function startKnown(facts: Facts, { name, unit }: NodeFacts, here: About): Finding | null {
  if (!isActive(unit) || !facts.kube.nodes.some((node) => node.name === name) || atStart(facts, name)) return null
  return here.harms(
    [`flags-unknown:${name}`],
    `it is not known whether a restart of K3s on ${name} applies an edit of its flags, because that Node has no annotation k3s.io/node-args`,
    `check that K3s' files say what you want. Then run kubectl annotate node ${name} k3s.io/node-config-hash-, and restart K3s there yourself`,
  )
}

function editsPending(facts: Facts, node: NodeFacts, run: Situation, here: About): Finding[] {
  const started = atStart(facts, node.name)
  const ofFlags = started && [
    ...addOnsRemoved(node, started),
    ...serviceLbStarts(node, started, run),
    ...flagsChanged(node, started, facts, steadyIn(run)),
    ...argumentsChanged(node, started),
    ...datastoreChanges(node, started),
  ]
  const restart = `first restart K3s on ${node.name} yourself`
  const harm = (fix: string) => (one: Pending) => here.harms([one.name], one.detail, fix)
  return [
    ...(ofFlags ?? []).map(harm(`undo the edit. If you want it, ${restart}`)),
    ...labelsChanged(node, facts).map(
      harm("make node-label and the Node's label agree, by an edit of K3s' files or with kubectl label node"),
    ),
    ...[...filesChanged(node), ...datastoreMayChange(facts, node, started, run)].map(
      harm(`make sure that the file says what you want, and ${restart}`),
    ),
  ]
}

/** The network's flags that are not the run's own business. A rollback has a rule for those that it restores. */
function steadyIn({ made, undone }: Situation): string[] {
  const own = flagsSetBy(made).map(({ key }) => key)
  return made.length === 0
    ? []
    : serverOnly.filter((key) => key.endsWith('-cidr') || (undone.length === 0 && !own.includes(key)))
}

export const noEditPending: Rule = {
  checks: [applied],
  accepts: {
    'flag-applied:FLAG': 'a restart of K3s applies your edit of this flag',
    'flag-applied:FLAG/KEY': 'it applies your edit of this entry of a flag such as `kubelet-arg` or `node-label`',
    'add-on-removed:NAME': 'it applies a newer `disable`, and removes this add-on',
    'file-applied:FILE': 'it applies this file, which was written or deleted since K3s started',
    'flags-unknown:NODE': 'K3s restarts although that Node lacks `k3s.io/node-args`, so an edit may take effect',
  },
  about: ['restarts-k3s', 'restores-flags'],
  step: 'restart-harmless',
  reads: ['unit', 'k3s', 'host', 'network', 'etcd', 'kube'],
  find: (now, run) => [
    ...(run.isIncident ? [] : onEachNode(now, 'k3s', applied, (_, here, node) => startKnown(now, node, here))),
    ...onEachNode(now, 'k3s', applied, (_, here, node) => unitLoaded(node, run, here)),
    ...onEachNode(now, 'k3s', applied, (_, here, node) => editsPending(now, node, run, here)),
  ],
  reason:
    "A restart applies every edit since K3s' last start: of its flags and variables, its unit, `registries.yaml`, containerd's templates and the kubelet's configuration. A file counts by its modification time, and so does the address of an external datastore. Of an entry of a flag, only the key is shown, because the value may be a secret. An edit of the unit needs `systemctl daemon-reload` first. [Some edits are not found](limits.md#edits-that-no-rule-finds).",
  remedy: 'Undo the edit, or restart K3s yourself first.',
  restsOn: { source: 'K3s v1.37.4, pkg/configfilearg/parser.go and pkg/nodeconfig/nodeconfig.go' },
  examples: [
    { fires: { 's1.k3s.disabled': [{ value: 'traefik', from: 'config.yaml' }] }, remedy: 'undo' },
    {
      in: 'trial',
      fires: { 's1.k3s.flags.disable-kube-proxy': { value: 'true', from: 'config.yaml' } },
      remedy: 'undo',
    },
  ],
}
