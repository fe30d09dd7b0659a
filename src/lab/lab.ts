import { existsSync, mkdirSync, readdirSync, rmdirSync, rmSync, writeFileSync } from 'node:fs'
import { openBuilds } from '../access/program/builds.ts'
import { FailedError, InputError, unlessThrown } from '../base/errors.ts'
import { type Ended, type ProgramOptions, run, runInTerminal } from '../base/program.ts'
import { contentsOf } from './archives.ts'
import { bootMachines, machineOf } from './boot.ts'
import { removeCgroups } from './cgroups.ts'
import { applyWorkload, startCluster, waitForKubeRouter } from './cluster.ts'
import { type Component, chooseComponents } from './components.ts'
import { type Fault, type FaultName, mishaps } from './faults.ts'
import { prepareHost } from './host.ts'
import { checkHosts } from './hosts/choice.ts'
import type { HostKind } from './hosts/kinds.ts'
import { prepareHosts } from './hosts/prepare.ts'
import type { K3sConfigPlace } from './k3s-files.ts'
import { type Abilities, abilitiesOf, archivesOf, isKit, type LabK3s, projectKit } from './kit.ts'
import {
  checkLabName,
  defaultLabName,
  labDir,
  namespaceOf,
  nodeDir,
  type PlannedNode,
  places,
  planNodes,
} from './layout.ts'
import { removeNetwork, setCable } from './links.ts'
import { execIn, leaderOf, powerOff, powerOn } from './node.ts'
import { checkPodNetwork, type PodNetwork } from './pod-network.ts'
import type { RealK3s } from './real-k3s.ts'
import { ensureRootfs } from './rootfs.ts'
import type { Scenario } from './scenarios/scenario.ts'
import { type ScenarioName, scenarios } from './scenarios/scenarios.ts'
import { type Shape, serversAndDatastore } from './shape.ts'
import { checkLabExists, checkNameIsFree, type LabState, labNames, readState, writeState } from './state.ts'
import { checkVms, prepareVms } from './vm/prepare.ts'
import { isEmulated } from './vm/qemu.ts'

export interface LabOptions extends PodNetwork, Shape {
  /** Default `lab`. */
  name?: string

  /** Packaged components that K3s must not run. */
  disabled?: readonly Component[]
  /** Default `healthy`. */
  scenario?: ScenarioName
  /** A copy of another cluster, instead of a scenario. */
  twin?: Scenario

  k3sConfig?: K3sConfigPlace
  /** Default: the project's kit. A function is called when the other options are checked. */
  k3s?: LabK3s | (() => Promise<RealK3s>)
  /** false: K3s is installed, but not started. Default true. */
  cluster?: boolean
  /** Gets one line for each thing that is started, installed or waited for. */
  say?: (line: string) => void
}

interface LabNode extends PlannedNode {
  /** PID on this machine of the node's systemd, or of its QEMU. null: the node is off. */
  pid: number | null
  /** Absent: it is a container. */
  vm?: { kernel: string; isEmulated: boolean }
  /** Absent: it is plain. */
  host?: HostKind
}

function nodesOf({ name, nodes, kernels, hosts }: LabState): LabNode[] {
  return nodes.map((node) => {
    const kernel = kernels?.[node.name]
    const vm = kernel === undefined ? {} : { vm: { kernel, isEmulated: isEmulated(name, node.name) } }
    const host = hosts?.[node.name]?.kind
    return { ...node, pid: leaderOf(name, node.name)?.pid ?? null, ...vm, ...(host && { host }) }
  })
}

export interface Lab {
  name: string
  scenario: LabState['scenario']
  isDualStack: boolean
  stateDir: string
  inventoryFile: string
  nodes: LabNode[]
  /** Network namespace of the operator's side, as `ip netns` names it. */
  operatorNamespace: string
  /** Runs a program on a node as root, on a container without SSH: for tests that check what the product did. */
  exec(node: string, argv: readonly [string, ...string[]], options?: Pick<ProgramOptions, 'stdin'>): Promise<Ended>
  /** Runs a program on this machine, in the network of the operator's side. `migrate` is on its PATH. */
  run(argv: readonly [string, ...string[]], options?: ProgramOptions): Promise<Ended>
}

/**
 * Creates a practice cluster: nodes, K3s and a workload. Resolves when every pod runs. After an error everything stays,
 * so that you can look at it; `down` removes it.
 */
export async function up(options: LabOptions = {}): Promise<Lab> {
  const name = checkLabName(options.name ?? defaultLabName)
  const scenarioName = options.twin === undefined ? (options.scenario ?? 'healthy') : 'twin'
  const scenario: Scenario = options.twin ?? scenarios[options.scenario ?? 'healthy']
  const chosen = options.k3s ?? projectKit()
  if (chosen === undefined) throw new InputError('a lab needs a K3s', { next: 'migrate lab up --k3s stable' })
  const { servers, datastore } = serversAndDatastore(options, abilitiesOf(chosen))
  const nodes = planNodes(servers, options.agents ?? scenario.agents ?? 1)
  checkScenario(scenarioName, scenario, nodes.length, options, abilitiesOf(chosen))
  const vms = checkVms(options.vm, nodes, chosen)
  const kinds = checkHosts(options.host, nodes, chosen)
  await checkPodNetwork(options, { isKit: isKit(chosen), hasContainers: vms.size < nodes.length })
  const say = options.say ?? (() => {})
  checkNameIsFree(name)
  const k3s = typeof chosen === 'function' ? await chosen() : chosen
  await prepareHost(say)
  // A clone builds it at first use, with downloads. Commands in the lab reach nothing outside.
  await openBuilds(say)(process.arch === 'arm64' ? 'arm64' : 'amd64')
  const { names, digests } = await contentsOf(archivesOf(k3s), say)
  const { running, lacking } = chooseComponents(names, options.disabled)
  if (isKit(k3s)) say(`the nodes run ${k3s.summary}. For a release of K3s: --k3s stable`)
  else {
    say(`K3s gets the datastore ${datastore}, and ${running.join(', ') || 'no packaged component but CoreDNS'}`)
    say(`flannel gets ${options.flannelBackend ?? 'vxlan'}, with ${options.dualStack ? 'IPv4 and IPv6' : 'IPv4'}`)
    for (const { component, images } of lacking) say(`${component} is disabled: no archive has ${images.join(' or ')}`)
  }
  const rootfs = await ensureRootfs(say)
  const hosts = await prepareHosts(kinds, vms, rootfs, say)
  const kernels = await prepareVms(vms, say)
  mkdirSync(places.state, { recursive: true, mode: 0o700 })
  // Two `up` with the same name at once: the second fails here.
  mkdirSync(labDir(name), { mode: 0o700 })
  const state: LabState = {
    name,
    createdAt: new Date().toISOString(),
    rootfs,
    iptables: options.iptables ?? scenario.iptables ?? 'nft',
    ...(options.dualStack && { dualStack: true }),
    scenario: scenarioName,
    complete: false,
    nodes,
    ...(kernels.size === 0
      ? {}
      : { kernels: Object.fromEntries([...kernels].map(([node, { release }]) => [node, release])) }),
    ...(kinds.size > 0 && { hosts }),
    ...(isKit(k3s) ? { kit: { shares: k3s.shares, faults: k3s.faults } } : {}),
  }
  writeState(state)
  try {
    await bootMachines(state, scenario, { ...options, k3s, datastore, running, digests, kernels }, say)
    if (options.cluster !== false) {
      const patience = nodes.some((node) => isEmulated(name, node.name)) ? 5 : 1
      const cluster = { lab: name, nodes, fromArchives: !isKit(k3s), running, patience, say }
      await startCluster(cluster)
      await applyWorkload(cluster, scenario)
      if (!isKit(k3s) && scenario.withoutKubeRouter !== true) await waitForKubeRouter(cluster)
      for (const node of nodes) if (scenario.fault !== undefined) breakNode(name, node.name, scenario.fault)
    }
  } catch (error) {
    if (error instanceof FailedError && error.context.next === undefined) {
      error.context.next = `Look at the nodes: migrate lab shell --name ${name}. Then remove them: migrate lab down --name ${name}`
    }
    throw error
  }
  writeState({ ...state, complete: true })
  return find(name)
}

/** @throws InputError for options that the scenario does not work with */
function checkScenario(name: string, scenario: Scenario, nodeCount: number, options: LabOptions, k3s: Abilities): void {
  const { minNodes, iptables } = scenario
  if (nodeCount < minNodes) throw new InputError(`scenario "${name}" needs at least ${minNodes} nodes`)
  if (iptables !== undefined && options.iptables !== undefined && options.iptables !== iptables)
    throw new InputError(`scenario "${name}" needs iptables-${iptables}`, { next: 'Run it without --iptables.' })
  if (options.twin === undefined && !k3s.scenarios.includes(name)) {
    throw new InputError(`scenario "${name}" needs programs that ${k3s.summary} does not have`, {
      next: `Use a clone of the project, without --k3s. Or use --scenario ${k3s.scenarios.join(', ')}.`,
    })
  }
}

/** @throws InputError when there is no such lab, FailedError when its creation stopped too early */
export function find(name: string = defaultLabName): Lab {
  const state = stateOf(name)
  const operatorNamespace = namespaceOf(name, 'operator')
  return {
    name,
    scenario: state.scenario,
    isDualStack: state.dualStack === true,
    stateDir: labDir(name),
    inventoryFile: `${labDir(name)}/inventory.yaml`,
    nodes: nodesOf(state),
    operatorNamespace,
    exec: (node, argv, options) => execIn(name, nodeOf(state, node).name, argv, options),
    run: (argv, options) =>
      run(inOperatorNamespace(name, argv), { ...options, env: { ...operatorEnv(name), ...options?.env } }),
  }
}

/** Like `Lab.run`, but in this terminal, and with an `ssh` that knows the nodes. Returns the exit code. */
export function runFromOperator(lab: Lab, argv: readonly [string, ...string[]]): Promise<number> {
  const PATH = `${labDir(lab.name)}/shell:${operatorEnv(lab.name).PATH}`
  return runInTerminal(inOperatorNamespace(lab.name, argv), { PATH })
}

const operatorEnv = (lab: string) => ({ PATH: `${labDir(lab)}/bin:${process.env.PATH ?? '/usr/bin:/bin'}` })

function stateOf(name: string): LabState {
  const state = readState(name)
  if (state !== undefined) return state
  throw new FailedError(`lab "${name}" has no nodes: its creation was interrupted`, {
    next: `migrate lab down --name ${name}`,
  })
}

function inOperatorNamespace(lab: string, argv: readonly [string, ...string[]]): [string, ...string[]] {
  return ['nsenter', `--net=/run/netns/${namespaceOf(lab, 'operator')}`, '--', ...argv]
}

function nodeOf(state: LabState, name: string): PlannedNode {
  const node = state.nodes.find((one) => one.name === name)
  if (node !== undefined) return node
  throw new InputError(`lab "${state.name}" has no node "${name}"`, {
    next: `Use one of: ${state.nodes.map((one) => one.name).join(', ')}`,
  })
}

export interface LabSummary {
  name: string
  /** null: not known. */
  createdAt: string | null
  /** false: `up` still runs, or has failed. */
  complete: boolean
  /** null: not known. */
  scenario: LabState['scenario'] | null
  nodes: (LabNode & { faults: string[] })[]
}

/** All labs on this machine, also incomplete ones. */
export function list(): LabSummary[] {
  return labNames().map((name) => {
    // An unreadable lab must not hide the others.
    const state = unlessThrown(() => readState(name))
    return {
      name,
      createdAt: state?.createdAt ?? null,
      complete: state?.complete ?? false,
      scenario: state?.scenario ?? null,
      nodes: (state === undefined ? [] : nodesOf(state)).map((node) => ({
        ...node,
        faults: faultsOf(name, node.name),
      })),
    }
  })
}

/**
 * Switches a node off at once, as a power failure does, or on again. It is on when it answers SSH; K3s then starts by
 * itself.
 */
export async function power(name: string, node: string, state: 'on' | 'off'): Promise<void> {
  const lab = stateOf(name)
  const planned = nodeOf(lab, node)
  const isOn = leaderOf(name, node) !== undefined
  if (isOn === (state === 'on')) throw new InputError(`${node} is already ${state}`)
  if (state === 'on') await powerOn(machineOf(lab, planned))
  else await powerOff(name, node)
  rmSync(cutOffFile(name, node), { force: true })
}

const cutOffFile = (name: string, node: string) => `${faultsDir(name, node)}/cut-off`

/** Pulls the cable of a node that runs, or puts it back. */
export async function cable(name: string, node: string, state: 'in' | 'out'): Promise<void> {
  nodeOf(stateOf(name), node)
  if (leaderOf(name, node) === undefined)
    throw new InputError(`${node} is off`, { next: `migrate lab break --name ${name} ${node} power-on` })
  const file = cutOffFile(name, node)
  if (existsSync(file) === (state === 'out'))
    throw new InputError(`${node} is ${state === 'out' ? 'already' : 'not'} cut off`)
  await setCable(name, node, state === 'in' ? 'up' : 'down')
  if (state === 'out') writeFileSync(file, '')
  else rmSync(file)
}

const faultsDir = (name: string, node: string) => `${nodeDir(name, node)}/faults`

function faultsOf(name: string, node: string): string[] {
  return existsSync(faultsDir(name, node)) ? readdirSync(faultsDir(name, node)) : []
}

/** Gives a node a fault. If the node is on, it takes effect at once. @throws InputError when its K3s lacks it */
export function breakNode(name: string, node: string, fault: Fault): void {
  const lab = stateOf(name)
  if (!lab.kit?.faults.includes(fault.name)) {
    throw new InputError(`the K3s of lab "${name}" has no fault "${fault.name}"`, {
      next: `Use one of: ${[...mishaps, ...(lab.kit?.faults ?? [])].join(', ')}`,
    })
  }
  writeFileSync(`${faultsDir(name, nodeOf(lab, node).name)}/${fault.name}`, fault.value)
}

/** Removes a fault from a node. @throws InputError when the node does not have it */
export function repairNode(name: string, node: string, fault: FaultName): void {
  const lab = stateOf(name)
  const file = `${faultsDir(name, nodeOf(lab, node).name)}/${fault}`
  if (!existsSync(file)) {
    const there = faultsOf(name, node).join(', ') || 'none'
    throw new InputError(`${node} does not have the fault "${fault}"`, { next: `Its faults: ${there}` })
  }
  rmSync(file)
}

/**
 * Removes a lab, complete or not: its processes, links, namespaces, cgroups and files. The nodes are not shut down,
 * because that takes 90 s when they have pods.
 */
export async function down(name: string = defaultLabName): Promise<void> {
  checkLabExists(name)
  const nodes = existsSync(`${labDir(name)}/nodes`) ? readdirSync(`${labDir(name)}/nodes`) : []
  await Promise.all(nodes.map((node) => powerOff(name, node)))
  await removeNetwork(name)
  await removeCgroups(name)
  // If `lab up` was killed, its ssh-keygen may still write there.
  rmSync(labDir(name), { recursive: true, force: true, maxRetries: 5 })
  if (readdirSync(places.state).length === 0) rmdirSync(places.state)
}
