/** What the chart, Cilium and the nodes say to the person's values. Pure. */

import { isDeepStrictEqual } from 'node:util'
import { releaseOf } from '../../changes/release/release-change.ts'
import { agentProblems, type Problem } from '../../cluster/chart/agent-rules.ts'
import { nodeProblems } from '../../cluster/chart/node-rules.ts'
import { kernelHasBtf } from '../../cluster/cilium/kernel-checks.ts'
import { isMigrated } from '../../cluster/cilium/standing.ts'
import { ciliumDatapath } from '../../cluster/firewall/datapath.ts'
import { flagsAgainst, usesWireguard } from '../../cluster/values/agent-flags.ts'
import { btfNeededFor } from '../../cluster/values/btf.ts'
import { ownValues } from '../../cluster/values/ends.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import { retiredBy } from '../../cluster/values/retired-keys.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { isEmpty } from '../../cluster/values/written.ts'
import type { Json } from '../../engine/json.ts'
import type { Finding } from '../../engine/model.ts'
import { isValues } from '../../inventory/values-file/wanted.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { isMark } from '../../model/facts/secrets.ts'
import type { Rule } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, type Check, firstFew, orFine, readAgain } from '../../model/steps/finding.ts'
import { pathsOfValues } from '../../traffic/probes/node-paths.ts'
import { portsOpen, tunnelOpenInWireguard } from '../preflight/network-checks.ts'
import { checkedValues, isMoved, runAtEnd, runAtStart, whereIs } from './as-run.ts'
import { aboutOwnValues, hasOwnValues, type ValueSet, valueSets } from './value-sets.ts'

/** Keys of the person's values that this chart has lost. One that the chart refuses is reported also without helm. */
function retiredIn(context: PlanningContext, version: string): Problem[] {
  const own = ownValues(context)
  const found = retiredBy(version).flatMap(({ path, since, isRefused, words, instead }): Problem[] => {
    const value = valueAt(own, path) ?? null
    if (value === null || words?.includes(String(value)) === false) return []
    const blocks = isRefused && Boolean(value)
    const what = `${words ? `is ${value}, which` : 'is a key that'} the chart ${blocks ? 'refuses' : 'ignores'} since ${since}`
    return [{ path, level: blocks ? 'blocks' : 'warns', what, instead: instead(value as Json) }]
  })
  return found.filter(({ path }) => !found.some((other) => other.path.startsWith(`${path}.`)))
}

const pathsIn = (values: unknown, above = ''): string[] =>
  Object.entries(isValues(values) ? values : {}).flatMap(([key, value]) => [
    above + key,
    ...pathsIn(value, `${above}${key}.`),
  ])

const monitorsIn = (own: Values): string[] =>
  pathsIn(own).filter((path) => path.endsWith('serviceMonitor.enabled') && isOn(own, path))
const withoutMonitors = (own: Values): string =>
  `install Prometheus' operator first. Or write ${monitorsIn(own)
    .map((path) => `${path}: false`)
    .join(', ')}`

/** The person's key that a line of a refusal is about: the longest that it names. */
function keyNamedIn(words: string, own: Values): string | undefined {
  if (/^Service Monitor/.test(words)) return monitorsIn(own)[0]
  const paths = pathsIn(own)
  const withoutUrls = words.replace(/https?:\S+/g, '')
  // A schema's errors have `/bpf/masquerade`.
  const names: string[] =
    withoutUrls
      .replaceAll('.Values.', '')
      .replace(/'\/(\S+)'/g, (_, path) => path.replaceAll('/', '.'))
      .match(/\w+(\.\w+)*/g) ?? []
  const named = (all: readonly string[]) =>
    paths.filter((path) => all.some((name) => `${name}.`.startsWith(`${path}.`)))
  const exact = paths.filter((path) => names.includes(path))
  // "The cluster name is invalid"
  const spoken = withoutUrls.replaceAll(' ', '').toLowerCase()
  const described = paths.filter(
    (path) => path.includes('.') && spoken.includes(path.replaceAll('.', '').toLowerCase()),
  )
  const candidates = [[...exact, ...described], named(names)].find((list) => list.length > 0)
  return candidates?.reduce((best, path) => (path.split('.').length > best.split('.').length ? path : best))
}

function adviceFor(words: string, path: string | undefined, own: Values): string {
  if (/^ConfigMap \S+ not found/.test(words))
    return 'write k8sServiceHost: 127.0.0.1 and k8sServicePort: 6444, where K3s serves the API on every node'
  if (/^Service Monitor/.test(words)) return withoutMonitors(own)
  const required = / requires (.*)/.exec(words)?.[1]?.match(/(?<=\.Values\.)[\w.]+(?==true)/g) ?? []
  const needed = required.filter((one) => !isOn(own, one))
  if (needed.length > 0) return `write ${needed.map((one) => `${one}: true`).join(' and ')}`
  if (path !== undefined && valueAt(own, path) === null)
    return `remove ${path}: a key without a value deletes the chart's defaults below it`
  return `change ${path ?? 'your values'} as the chart says`
}

const chartCheck = about('values-chart', "Cilium's chart accepts the values of every stage")

function chartAccepts(context: PlanningContext, sets: readonly ValueSet[], retired: readonly Problem[]): Finding[] {
  const { facts } = context
  const { cilium } = context.inventory
  if (sets.some(({ rendering }) => rendering === undefined)) {
    const problems = facts.chart?.problems ?? []
    const fix =
      'repo' in cilium.chart
        ? `install helm, and name the chart's file as cilium.chart.path. To get it: helm pull cilium --repo ${cilium.chart.repo} --version ${sets[0]?.version}`
        : 'install helm on this machine, and plan again'
    if (problems.length === 0)
      return [chartCheck.unsure("not checked: the saved facts lack helm's output for them", readAgain)]
    return [chartCheck.unsure(`not checked: ${problems.join('; ')}`, fix)]
  }
  const refused = sets.findLast(({ rendering }) => rendering?.refusal !== null)
  if (refused === undefined)
    return [chartCheck.fine(`helm on ${facts.chart?.renderedOn} rendered ${sets.length} sets of values`)]
  const words = refused.rendering?.refusal ?? ''
  // The schema lists all that it refuses. A template stops at the first.
  const listed = /^values don't meet/.test(words) ? words.split('\n').filter((line) => line.startsWith('- ')) : []
  const own = ownValues(context)
  const stage = refused === sets.at(-1) ? '' : ` in the stage ${refused.stage}`
  return (listed.length > 0 ? listed.map((line) => line.slice(2)) : [words.replace(/\s+/g, ' ')]).map((said) => {
    const path = keyNamedIn(said, own)
    const known = retired.find((one) => one.level === 'blocks' && one.path === path)
    const place = whereIs(context, path ?? '')
    return chartCheck.blocks(`${place}: the chart says${stage}: ${said}`, known?.instead ?? adviceFor(said, path, own))
  })
}

function findingOf(check: Check, context: PlanningContext, { path, level, what, instead, names }: Problem): Finding {
  const detail = `${whereIs(context, path)}: ${path} ${what}`
  return names === undefined ? check[level](detail, instead) : check.harms(names, detail, instead)
}

const keysCheck = about('values-keys', "Cilium's chart reads every key of your values")

/** @param reported the retired keys that the chart has not refused by itself */
function keysRead(
  context: PlanningContext,
  last: ValueSet,
  reported: readonly Problem[],
  retired: readonly Problem[],
): Finding[] {
  const { cilium } = context.inventory
  const own = ownValues(context)
  const isRetired = (path: string) => retired.some((one) => `${one.path}.`.startsWith(`${path}.`))
  const unread = (last.rendering?.unread ?? [])
    .filter(({ path }) => valueAt(own, path) !== undefined && !isRetired(path))
    .map(
      ({ path, meant }): Problem => ({
        path,
        level: 'warns',
        what: `does nothing: the chart ${last.version} has no such key`,
        instead: meant === null ? `remove ${path}` : `rename ${path} to ${meant}, or remove it`,
      }),
    )
  const keys = Object.keys(cilium.wanted?.values ?? {})
  if (keys.length > 0 && keys.every((key) => unread.some(({ path }) => path === key))) {
    const detail = `${whereIs(context, keys[0] ?? '')}: the chart has none of this file's keys: ${firstFew(keys)}`
    return [
      keysCheck.blocks(
        detail,
        "name a file with Cilium's values as cilium.valuesFile. docs/values.md lists the kinds of files that migrate reads",
      ),
    ]
  }
  const found = [...reported, ...unread].map((problem) => findingOf(keysCheck, context, problem))
  return last.rendering === undefined ? found : orFine(found, keysCheck, 'yes')
}

/** Keys of the person that the agent does not get as they are written. */
function overridden(context: PlanningContext, { flags }: ValueSet): Problem[] {
  const own = ownValues(context)
  return flagsAgainst(own, flags)
    .filter(({ path, text }) => text !== '' && !isEmpty(valueAt(own, path) ?? null))
    .map(({ path, flag, text }) => ({
      path,
      level: 'warns',
      what: `does nothing: the agent gets ${flag}=${text}, from the chart or from extraConfig, extraArgs or extraEnv`,
      instead: `remove ${path}, or what overrides it`,
    }))
}

/** A variable whose value may have a secret is hidden, so only helm gets it. */
const notJudged = ({ flags, values }: ValueSet): Problem[] =>
  Object.entries(flags)
    .filter(([, text]) => isMark(text) && values.extraEnv !== undefined)
    .map(([flag]) => ({
      path: 'extraEnv',
      level: 'warns',
      what: `sets ${flag}, which migrate did not check`,
      instead: "use the chart's own key for that flag",
    }))

/** One finding for each key. What only a stage on the way breaks says so. */
export function brokenIn(
  context: PlanningContext,
  sets: readonly ValueSet[],
  check: Check,
  judge: (set: ValueSet) => Problem[],
): Finding[] {
  const own = ownValues(context)
  const isOwn = ({ values }: ValueSet, path: string) => isDeepStrictEqual(valueAt(values, path), valueAt(own, path))
  const found = sets.toReversed().flatMap((set, back) =>
    judge(set)
      // Before the end, a feature may wait for what it needs. The move's own values have checks of their own.
      .filter(({ level, path }) => (level === 'blocks' || back === 0) && (set.stage !== 'move' || isOwn(set, path)))
      .map((problem) =>
        back === 0 ? problem : { ...problem, what: `${problem.what}. This applies to the stage ${set.stage}` },
      ),
  )
  // One for each key, but neither a warning nor a harm that was accepted may hide a blocker.
  const first = found.filter(
    ({ path, level, names }, at) =>
      found.findIndex(
        (other) =>
          other.path === path &&
          (level === 'warns' || (other.level === level && isDeepStrictEqual(other.names, names))),
      ) === at,
  )
  return orFine(
    first.map((problem) => findingOf(check, context, problem)),
    check,
    'no conflict is known',
  )
}

/** The key that makes the chart create an object of this kind, and how to do without. */
function askedFor(kind: string, own: Values): [path: string | undefined, fix: string] {
  if (kind === 'ServiceMonitor') return [monitorsIn(own)[0], withoutMonitors(own)]
  const method = pathsIn(own).find((path) => kind === 'Certificate' && valueAt(own, path) === 'certmanager')
  if (method !== undefined) return [method, `install cert-manager first. Or write ${method}: helm`]
  return [undefined, 'install the missing CRD first, or switch off the value that asks for it']
}

const crdsCheck = about('values-crds', 'the cluster has the CRDs that your values need')

function kindsServed(context: PlanningContext, sets: readonly ValueSet[]): Finding[] {
  const served = context.facts.chart?.apiVersions
  const isMissing = (apiVersion: string) => served?.includes(apiVersion) !== true
  const own = ownValues(context)
  const missing = sets
    .flatMap(({ rendering }) => rendering?.customKinds ?? [])
    .filter(({ apiVersion }) => isMissing(apiVersion))
  const kinds = [...new Set(missing.map(({ kind }) => kind))]
  if (served === undefined)
    return kinds.length === 0
      ? []
      : [crdsCheck.unsure(`the cluster's APIs were not read. Your values need ${firstFew(kinds)}`, readAgain)]
  return kinds.map((kind) => {
    const [path = '', fix] = askedFor(kind, own)
    return crdsCheck.blocks(
      `${whereIs(context, path)}: the chart would create a ${kind}, and the cluster has no such kind`,
      fix,
    )
  })
}

export const chartTakesValues: Rule = {
  checks: [chartCheck, keysCheck, crdsCheck],
  ...aboutOwnValues,
  reads: [],
  find(_now, run) {
    const sets = valueSets(run)
    const last = sets.at(-1)
    if (last === undefined) return []
    const retired = retiredIn(run, last.version)
    const ofChart = chartAccepts(run, sets, retired)
    const unreported = retired.filter(({ instead }) => !ofChart.some(({ fix }) => fix === instead))
    return [...ofChart, ...keysRead(run, last, unreported, retired), ...kindsServed(run, sets)]
  },
  reason:
    'helm renders the chart with the values of every stage before the run begins. A value that the chart refuses, or an object of a kind that the cluster lacks, would stop the run half-way. A key that the chart does not read does nothing. helm stops at its first error, so the next plan may show another.',
  remedy: 'Change the value as the finding says, or install the missing CRD.',
  restsOn: { source: 'Cilium v1.19.6, install/kubernetes/cilium/templates/validate.yaml' },
  examples: [{ fires: { 'values.tunnel': 'vxlan' }, remedy: 'undo' }],
}

export const agentsTakeValues: Rule = {
  checks: [about('values-agents', "Cilium's agents work with your values")],
  ...aboutOwnValues,
  reads: [],
  find(_now, run, here) {
    // Until these are rewritten, it is not known what the rest means.
    const isUnclear = retiredIn(run, checkedValues(run, {}).version).some(
      ({ path, level }) => level === 'blocks' && ['tunnel', 'kubeProxyReplacement'].includes(path),
    )
    const problemsOf = (set: ValueSet) => [
      ...agentProblems(set.asRun, set.version),
      ...overridden(run, set),
      ...notJudged(set),
    ]
    return isUnclear ? [] : brokenIn(run, valueSets(run), here, problemsOf)
  },
  reason: "Cilium's agent exits with some combinations of values that the chart accepts, and ignores others.",
  remedy: 'Add the value that the feature needs, or do without the feature.',
  restsOn: { source: 'Cilium v1.19.6, daemon/cmd/daemon_main.go, and the file that each finding names' },
  examples: [{ fires: { 'values.autoDirectNodeRoutes': true }, remedy: { 'values.routingMode': 'native' } }],
}

/** A harm that the installed values have already is not of this run. */
function newOnNodes(context: PlanningContext): (set: ValueSet) => Problem[] {
  const installed = isMoved(context.facts) ? nodeProblems(context, runAtStart(context)) : []
  const isInstalled = (name: string, node?: string) =>
    installed.some(
      ({ names, losses }) => losses?.some((one) => one.name === name && one.node === node) ?? names?.includes(name),
    )
  const isNew = ({ losses }: Problem, name: string) =>
    losses?.some((one) => one.name === name && !isInstalled(name, one.node)) ?? !isInstalled(name)
  return ({ asRun }) =>
    nodeProblems(context, asRun).flatMap((problem) => {
      const names = problem.names?.filter((name) => isNew(problem, name))
      return names === undefined ? problem : names.length > 0 ? { ...problem, names } : []
    })
}

/** The rules of a move ask this of the values at the end. What runs already is not judged again. */
function newNeedsMet(context: PlanningContext, now: Facts): Finding[] {
  const { inventory } = context
  const [start, { version }] = [runAtStart(context), releaseOf(context)]
  const isInUse = ({ port, what }: { port: number; what: string }) =>
    what === 'Hubble'
      ? isOn(start, 'hubble.relay.enabled')
      : ciliumDatapath(start, []).listeners.some((one) => one.port === port)
  const paths = pathsOfValues(now, inventory.cilium).filter((path) => !isInUse(path))
  const cause = btfNeededFor(version, start) ? null : btfNeededFor(version, runAtEnd(context))
  return [
    ...(paths.length === 0 ? [] : portsOpen({ ...now, paths })),
    ...(usesWireguard(start) ? [] : tunnelOpenInWireguard(now, inventory)),
    ...(cause === null ? [] : kernelHasBtf(now, { version, cause, instead: 'do without that feature' })),
  ]
}

export const nodesTakeValues: Rule = {
  checks: [about('values-nodes', "the nodes' kernels and network support your values")],
  accepts: {
    'pods-unrouted':
      'Cilium routes natively and writes no routes, so pods on different nodes need routes of your router',
    'gateway-unreachable:NAMESPACE/SERVICE':
      "that Service of Cilium's ingress or of a gateway stops answering on nodes that lose Envoy",
    'proxy-unreachable:NAMESPACE/NAME':
      'pods lose what this policy of Cilium allows on layer 7 or by DNS name. A clusterwide policy has no namespace',
  },
  ...aboutOwnValues,
  reads: ['kube', 'k3s', 'unit', 'host', 'kernel', 'network', 'firewall', 'netfilter'],
  when: (run) => hasOwnValues(run) || (isMigrated(run.facts) && !run.preset),
  find: (now, run, here) => [
    ...(hasOwnValues(run) ? brokenIn(run, valueSets(run), here, newOnNodes(run)) : []),
    ...(isMigrated(run.facts) ? newNeedsMet(run, now) : []),
  ],
  reason:
    "Some values need a newer kernel, BTF, an open port between the nodes, a network with their MTU, or routes to the pods of other nodes. For native routing without `autoDirectNodeRoutes`, a route for more than the pod range counts only if its gateway is the pods' node. The plan can't see what a router will learn by BGP.",
  remedy: 'Give the nodes what the finding names, or remove the value.',
  restsOn: {
    source: 'Cilium v1.19.6, Documentation/operations/system_requirements.rst and performance/tuning.rst',
    report: 'cilium#47591, cilium/proxy#1027',
  },
  examples: [{ fires: { 'values.MTU': 9000 }, remedy: 'undo' }],
}
