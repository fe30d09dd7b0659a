import type { KubeApi } from '../access/kube/api.ts'
import { leaseLock } from '../access/kube/lease-lock.ts'
import type { Nodes } from '../access/ssh/node.ts'
import { nodeLock } from '../access/ssh/node-lock.ts'
import { type Connect, tryTcp } from '../access/tcp.ts'
import { nullIfFailed } from '../base/errors.ts'
import { guardMsOf, networkGuards } from '../changes/guard/network-guards.ts'
import { isInTrial, isMigrated } from '../cluster/cilium/standing.ts'
import { retireAdmission } from '../cluster/policies/earlier-releases/admission.ts'
import { nodeFamilies } from '../collect/families.ts'
import { type FactsSources, factsReader } from '../collect/reader.ts'
import { readJournal } from '../engine/journal.ts'
import type { LockOptions, LockPlace } from '../engine/lock.ts'
import type { Clock, FactsReader, ReadTargets } from '../engine/model.ts'
import { rollbackTowards } from '../engine/next-commands.ts'
import type { RecordFiles, RunContext } from '../engine/session.ts'
import { foldState } from '../engine/state.ts'
import { pairsToFollow } from '../evidence/outages/outage-probe.ts'
import type { Inventory } from '../inventory/schema.ts'
import { withAnswers } from '../library/answers.ts'
import { askingSteps } from '../library/for-engine.ts'
import { clusterFamilies, type Facts, type NodeFacts } from '../model/facts/facts.ts'
import { inventoryWithoutSecrets } from '../model/facts/secrets.ts'
import type { OutageProbe, World } from '../model/steps/world.ts'
import { isInPlace, isUnderWay, safeWayBack } from '../moves/checkpoints.ts'
import { aboutFailedStage } from '../moves/stages/failed.ts'
import { tryWrites } from '../moves/writes/facts.ts'
import { roundsOf } from '../rollback/rounds/rounds.ts'
import { egressOfFlows } from '../traffic/flows/egress.ts'
import type { Flows } from '../traffic/flows/facts.ts'
import { clusterInProgress, inProgressReads } from '../traffic/in-progress.ts'
import { sinceBaseline } from '../traffic/judge/baseline.ts'
import type { JudgedFlows } from '../traffic/judge/flows.ts'
import { expectedSilences, northSouthToTry } from '../traffic/judge/list.ts'
import { probeFamilies } from '../traffic/judge/paths.ts'
import { followed } from '../traffic/judge/successors.ts'
import { choosePairs } from '../traffic/probes/choose-pairs.ts'
import { readDatagrams } from '../traffic/probes/datagrams.ts'
import { egressOfNodes, readEgress } from '../traffic/probes/egress.ts'
import { readExposedPorts } from '../traffic/probes/exposed-ports.ts'
import { readFirewalledPorts } from '../traffic/probes/firewalled-ports.ts'
import { tryNewPods } from '../traffic/probes/new-pods.ts'
import { readPaths } from '../traffic/probes/node-paths.ts'
import { probeState } from '../traffic/probes/probe-state.ts'
import { readPairs } from '../traffic/probes/read-pairs.ts'
import { readTrafficPaths } from '../traffic/probes/traffic-paths.ts'
import { lastCheck } from '../traffic/waiting.ts'
import { checking } from './checking.ts'
import { runbookOfRun } from './chosen-runbook.ts'
import { checkStep, checkWayForward, runOnCluster } from './look-first.ts'
import { deletionLookout, joinedBeforeK3sChanges, newcomerLookout } from './node-changes.ts'
import { checkRollback, saveFor } from './rollback-checks.ts'
import { goalOfRun, toFlannel } from './rollback-runs.ts'
import type { RunbookFile } from './runbook-file.ts'

/** A cluster's nodes and API: real ones, or those of a simulation. */
export interface ClusterAccess extends Pick<World, 'foundValues'> {
  inventory: Inventory
  nodes: Nodes
  kube: KubeApi
  clock: Clock
  /** The flows that an earlier command has recorded, for one that has none of its own. */
  storedFlows?(): Promise<Flows | undefined>
  /** The cluster as the newest baseline has recorded it. */
  storedBaseline?(): Promise<Facts | undefined>
}

/** @param connect how the operator's machine connects to Services */
export function clusterReader(
  access: ClusterAccess,
  connect: Connect,
  operator?: FactsSources['operator'],
): FactsReader<Facts> {
  const { inventory, nodes, kube } = access
  return factsReader({
    ...access,
    ...(operator === undefined ? {} : { operator }),
    reachability(facts, before) {
      const { externalTargets } = inventory.probes
      const again = before && followed(before, facts).reachability
      // With those that a run probes all the time, so that each of them gets a verdict.
      const first = again ?? pairsToFollow(facts, externalTargets)
      return readPairs(nodes, facts, choosePairs(facts, externalTargets, 1, first))
    },
    paths: (facts) => readPaths(nodes, facts, inventory.cilium),
    entrances: (facts, before) => readExposedPorts(facts, connect, expectedSilences(before, facts, 'entrances')),
    doors: (facts, before) => readFirewalledPorts(facts, connect, before),
    ways: (facts, before) =>
      readTrafficPaths(
        nodes,
        kube,
        facts,
        before && northSouthToTry(before, facts),
        expectedSilences(before, facts, 'ways'),
      ),
    async exits(facts, before) {
      const flows = facts.flows ?? before?.flows ?? (await access.storedFlows?.())
      const worked = flows?.flows.filter(({ answered }) => answered) ?? []
      return await readEgress(nodes, facts, [...egressOfFlows(facts, worked, flows), ...egressOfNodes(facts)])
    },
    async baseline(facts) {
      const baseline = await access.storedBaseline?.()
      if (!baseline?.ways || !facts.kube.reachable) return undefined
      const [ways, entrances] = await Promise.all([
        readTrafficPaths(nodes, kube, facts, northSouthToTry(baseline, facts)),
        readExposedPorts(facts, connect),
      ])
      return sinceBaseline(baseline, { ...facts, reachability: null, ways, entrances })
    },
    newPods: (facts, names) => tryNewPods(nodes, facts, names),
    writes: (facts) => tryWrites(access, facts),
    datagrams: (facts) => readDatagrams(nodes, facts),
    probed: async (facts) => (isMigrated(facts) || isInTrial(facts) ? await probeState(nodes, facts) : null),
  })
}

/**
 * Reads the facts that a plan depends on. Reachability is left out: it is slow, and no step needs it.
 * @param required `answering`: nodes and the API may be silent. Then nothing is read that needs them all.
 */
export function readForPlan(reader: FactsReader<Facts>, required: 'all' | 'answering'): Promise<Facts> {
  const tried = [...probeFamilies, 'writes']
  const leftOut = required === 'all' ? tried : [...tried, 'paths', 'obstacles', 'stuck', 'balancers']
  const families = [...nodeFamilies, ...clusterFamilies].filter((family) => !leftOut.includes(family))
  return reader.read(families, required, null)
}

/**
 * Where a cluster is locked: on this machine, on each node, and in the API. The inventory's first node is locked
 * before the others, so two operators who start at the same time meet there.
 * @param mayBeSilent whether nodes may be unreachable when the run begins. The lifeboat never may: every run locks it.
 */
export function lockPlaces(
  { inventory, nodes, kube }: Omit<ClusterAccess, 'clock'>,
  local: LockPlace,
  mayBeSilent: boolean,
): LockPlace[] {
  return [
    local,
    ...inventory.nodes.map(({ name }) => nodeLock(nodes.get(name), mayBeSilent && name !== inventory.lifeboat)),
    leaseLock(kube),
  ]
}

export type Context = RunContext<Facts, World>

/** What differs between a real run and a simulated one. */
interface RunParts extends ClusterAccess, Omit<Context, 'runbook' | 'world' | 'locks'> {
  /** The plan's runbook file, if it has one. */
  own?: RunbookFile | undefined
  /** This machine has a move in place that `rollback --to flannel` would undo. */
  offersFlannel?: boolean | undefined
  /** Opens the journal apart from `journal`, which after a reading would no longer notice a second writer. */
  journalToRead(): Context['journal']
  /** Hears of each reading of the run's flows. */
  keepFlows?(judged: JudgedFlows): Promise<void>
  backups: World['backups']
  probe: OutageProbe
  lostChart?: World['lostChart']
  locks: Omit<LockOptions, 'places'> & { local: LockPlace }
}

/**
 * A process that resumes knows the sandboxes of most nodes only from the plan. The probe would try pods that have moved since at their
 * old addresses, and report outages that never were. So its first `follow` reads these nodes.
 */
function withFreshSandboxes(probe: OutageProbe, look: World['look'], planned: Facts): OutageProbe {
  let isFirst = true
  return {
    ...probe,
    async follow(runId, facts, moving) {
      const isUnread = (name: string) => facts.nodes[name]?.sandboxes === planned.nodes[name]?.sandboxes
      const unread = isFirst ? Object.keys(facts.nodes).filter(isUnread) : []
      isFirst = false
      const follow = async () =>
        probe.follow(runId, unread.length === 0 ? facts : await look(['sandboxes'], unread), moving)
      // The pods move, even if that is not measured.
      await follow().catch(nullIfFailed)
    },
  }
}

/** A record has the rules of all nodes, and each check and each wave compares with it. */
function loadedOnce(files: RecordFiles): RecordFiles {
  const loaded = new Map<string, { sha256: string; content: unknown }>()
  return {
    ...files,
    async load(file, sha256) {
      if (loaded.get(file)?.sha256 !== sha256) loaded.set(file, { sha256, content: await files.load(file, sha256) })
      return loaded.get(file)?.content
    },
  }
}

/** A look at some families returns the others as last read: at first from the plan, without the nodes that have left since. */
export function looking(reader: FactsReader<Facts>, planned: Facts, { nodes }: Pick<Inventory, 'nodes'>) {
  const kept = Object.entries(planned.nodes).filter(([name]) => nodes.some((node) => node.name === name))
  let known: Facts = { ...planned, nodes: Object.fromEntries(kept) }
  const read = async (families: readonly string[], names: ReadTargets, before?: Facts) => {
    known = await reader.read(families, names, known, before && { before })
    return known
  }
  const look: World['look'] = (families, names) => read(families, names ?? 'all')
  return { look, compare: (families: readonly string[], before?: Facts) => read(families, 'all', before) }
}

/** Everything that the engine needs for one run. */
export function openRun(parts: RunParts): Context {
  const { inventory: written, nodes, kube, clock, backups, locks, probe, own, lostChart, offersFlannel } = parts
  // The harms to which the operator agrees in a rollback count for this command.
  const inventory = { ...written, accept: [...written.accept] }
  const entries = () => readJournal(parts.journalToRead())
  const runbook = runbookOfRun(parts.plan, inventory, own)
  const asking = askingSteps(runbook, runbook.parseParams(parts.plan.params), parts.initialFacts)
  const reader = withAnswers(
    checking(parts.reader, { ...parts, inventory, facts: parts.initialFacts, entries }),
    parts,
    asking,
  )
  const { look, compare } = looking(reader, parts.initialFacts, inventory)
  const { local, ...lockOptions } = locks
  const cluster = { inventory, kube, clock, reader }
  const deletedNodes = deletionLookout(cluster)
  const newcomers = isInPlace(parts.plan) ? newcomerLookout(cluster) : undefined
  const records = loadedOnce(parts.records)
  const run = runOnCluster({ ...parts, runbook, reader }, inventory)
  const world: World = {
    inventory,
    nodes,
    kube,
    look,
    async lookAtAdded(families, name) {
      const alone = { ...inventory, nodes: inventory.added?.filter((node) => node.name === name) ?? [] }
      // Of a node that has no entry, every family would be read.
      const known = { ...parts.initialFacts, nodes: { [name]: { name } as NodeFacts } }
      const read = await clusterReader({ inventory: alone, nodes, kube, clock }, tryTcp).read(families, [name], known)
      return read.nodes[name] as NodeFacts
    },
    async compare(families, given) {
      if (given) return { before: given, now: await compare(families, given) }
      const record = foldState(await entries()).records.get('before')
      // `load` has checked the digest, so these are the facts that the run saved.
      const before = record && ((await records.load(record.file, record.sha256)) as Facts)
      return { before, now: await compare(families, before) }
    },
    backups,
    clock,
    guards: networkGuards(nodes, guardMsOf(parts.initialFacts), parts.initialFacts.kube.nodes),
    probe: withFreshSandboxes(probe, look, parts.initialFacts),
    ...(lostChart && { lostChart }),
    ...(parts.foundValues && { foundValues: parts.foundValues }),
  }
  return {
    ...parts,
    records,
    // A runbook for an incident waits for nobody. It has its checks where it names them.
    ...(!runbook.unsettled && {
      checkWayForward: (state) => checkWayForward(run, state, runbook.startsFrom),
      checkStep: (...given) => checkStep(run, ...given),
    }),
    aboutFailure: (...given) =>
      aboutFailedStage(
        { inventory: inventoryWithoutSecrets(inventory), facts: parts.initialFacts, begun: parts.plan },
        look,
        ...given,
      ),
    // On a thin line that takes minutes, in whichever task needs the program first.
    excusedMs: () => nodes.programSendingMs?.() ?? 0,
    retire: () => retireAdmission(world),
    checkRollback: (...given) => checkRollback(run, ...given),
    async goAheadDespite(findings, agreed) {
      inventory.accept.push(...agreed)
      await saveFor(world, findings)
    },
    goneTargets: Object.keys(parts.initialFacts.nodes).filter((name) => !nodes.names.includes(name)),
    rounds(plan, state, to, emit) {
      const onWorld = { world: { inventory, look, clock }, plan, facts: parts.initialFacts }
      const goal = goalOfRun(onWorld, to)
      return goal && roundsOf(onWorld, goal, state, emit, offersFlannel ? rollbackTowards(toFlannel) : undefined)
    },
    // A runbook for an incident waits for nobody.
    obstacle: async (facts, state, stepId) =>
      (await newcomers?.(facts, state)) ??
      (runbook.unsettled ? null : await joinedBeforeK3sChanges(cluster, parts.plan, state, stepId)),
    ...(isInPlace(parts.plan) && {
      canBeTakenOver: isUnderWay,
      // A run of one's own runbook can't be planned again with other nodes.
      deletedTargets: async (state) => (isUnderWay(state) && own === undefined ? await deletedNodes() : []),
    }),
    runbook,
    reader,
    world,
    lastCheck: (task) => lastCheck(world, task),
    inProgress: { reads: inProgressReads, find: clusterInProgress },
    safeWayBack,
    locks: { ...lockOptions, places: lockPlaces(parts, local, runbook.unsettled !== undefined) },
  }
}
