import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, rmSync, writeFileSync } from 'node:fs'
import { FailedError, InputError } from '../base/errors.ts'
import { type Ended, mustRun, type ProgramOptions, run, runInTerminal } from '../base/program.ts'
import { commandLine, quote } from '../base/quote.ts'
import { application, standinK3s } from './application.ts'
import { contentsOf } from './archives.ts'
import { removeCgroups } from './cgroups.ts'
import { applyWorkload, startCluster, waitForKubeRouter } from './cluster.ts'
import { type Component, chooseComponents, components } from './components.ts'
import type { Fault, FaultName } from './faults.ts'
import { prepareHost } from './host.ts'
import { type K3sConfigPlace, k3sFiles } from './k3s-files.ts'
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
import { createNetwork, removeNetwork } from './links.ts'
import {
  createMachine,
  execIn,
  hiddenPrograms,
  hostKeysOf,
  leaderOf,
  type Machine,
  type OwnFile,
  powerOff,
  powerOn,
} from './node.ts'
import { copyRealK3s, hasSysResource, type RealK3s } from './real-k3s.ts'
import { ensureRootfs } from './rootfs.ts'
import type { Scenario } from './scenarios/scenario.ts'
import { type ScenarioName, scenarios } from './scenarios/scenarios.ts'
import { type LabDatastore, serversAndDatastore } from './shape.ts'
import { checkLabExists, type LabState, labNames, readState, writeInventory, writeState } from './state.ts'

export interface LabOptions {
  /** Default `lab`. */
  name?: string
  /** Default 3; with SQLite 1. */
  servers?: number
  /** Default: sqlite for one real server, else etcd. */
  datastore?: LabDatastore
  /** Packaged components that a real K3s must not run. */
  disabled?: readonly Component[]
  /** Default `healthy`. */
  scenario?: ScenarioName
  /** A copy of another cluster, instead of a scenario. */
  twin?: Scenario
  /** Default: the scenario's number, or 1. */
  agents?: number
  /** The backend of `iptables` on the nodes. Default: the scenario's, or nft. */
  iptables?: 'nft' | 'legacy'
  k3sConfig?: K3sConfigPlace
  /** A real K3s with its images, instead of the stand-in. A function is called when the other options are checked. */
  k3s?: RealK3s | (() => Promise<RealK3s>)
  /** false: K3s is installed, but not started. Default true. */
  cluster?: boolean
  /** Gets one line for each thing that is started, installed or waited for. */
  say?: (line: string) => void
}

/** What the nodes get. */
interface Installed extends Pick<LabOptions, 'k3sConfig'> {
  k3s: RealK3s | undefined
  datastore: LabDatastore
  running: readonly Component[]
  /** Digests of the images in the archives. */
  digests: readonly string[]
}

interface LabNode extends PlannedNode {
  /** PID on this machine of the node's systemd. null: the node is off. */
  pid: number | null
}

export interface Lab {
  name: string
  scenario: LabState['scenario']
  stateDir: string
  inventoryFile: string
  nodes: LabNode[]
  /** Network namespace of the operator's side, as `ip netns` names it. */
  operatorNamespace: string
  /** Runs a program on a node as root, without SSH: for tests that check what the product did. */
  exec(node: string, argv: readonly [string, ...string[]], options?: { stdin?: string }): Promise<Ended>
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
  const { servers, datastore } = serversAndDatastore(options, options.k3s !== undefined)
  const nodes = planNodes(servers, options.agents ?? scenario.agents ?? 1)
  checkScenario(scenarioName, scenario, nodes.length, options)
  const say = options.say ?? (() => {})
  if (existsSync(labDir(name))) {
    throw new InputError(`lab "${name}" already exists`, {
      next: `Remove it: migrate lab down --name ${name}. Or use another --name.`,
    })
  }
  const k3s = typeof options.k3s === 'function' ? await options.k3s() : options.k3s
  await prepareHost(say)
  const { names, digests } = await contentsOf(k3s?.archives ?? [], say)
  const { running, lacking } = chooseComponents(names, options.disabled)
  if (k3s !== undefined) {
    say(`K3s gets the datastore ${datastore}, and ${running.join(', ') || 'no packaged component but CoreDNS'}`)
    for (const { component, images } of lacking) say(`${component} is disabled: no archive has ${images.join(' or ')}`)
  }
  const rootfs = await ensureRootfs(say)
  mkdirSync(places.state, { recursive: true, mode: 0o700 })
  // Two `up` with the same name at once: the second fails here.
  mkdirSync(labDir(name), { mode: 0o700 })
  const state: LabState = {
    name,
    createdAt: new Date().toISOString(),
    rootfs,
    iptables: options.iptables ?? scenario.iptables ?? 'nft',
    scenario: scenarioName,
    complete: false,
    nodes,
  }
  writeState(state)
  try {
    await bootMachines(state, scenario, { ...options, k3s, datastore, running, digests }, say)
    if (options.cluster !== false) {
      const cluster = { lab: name, nodes, real: k3s !== undefined, running, say }
      await startCluster(cluster)
      await applyWorkload(cluster, scenario)
      if (cluster.real && scenario.withoutKubeRouter !== true) await waitForKubeRouter(cluster)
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
function checkScenario(name: string, scenario: Scenario, nodeCount: number, options: LabOptions): void {
  const { minNodes, iptables, real } = scenario
  if (nodeCount < minNodes) throw new InputError(`scenario "${name}" needs at least ${minNodes} nodes`)
  if (iptables !== undefined && options.iptables !== undefined && options.iptables !== iptables)
    throw new InputError(`scenario "${name}" needs iptables-${iptables}`, { next: 'Run it without --iptables.' })
  if (options.k3s !== undefined && real !== true)
    throw new InputError(`scenario "${name}" works only with the stand-in for K3s`, { next: 'Run it without --k3s.' })
}

async function bootMachines(
  state: LabState,
  scenario: Scenario,
  options: Installed,
  say: (line: string) => void,
): Promise<void> {
  const { name, nodes } = state
  const dir = labDir(name)
  say(`creating ${nodes.map((node) => node.name).join(', ')} and the network between them`)
  const identityFile = `${dir}/id_ed25519`
  await mustRun(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-C', `lab ${name}`, '-f', identityFile])
  const authorizedKey = readFileSync(`${identityFile}.pub`, 'utf8')
  const sudoPassword = randomBytes(12).toString('base64url')
  writeFileSync(`${dir}/operatorpw.password`, `${sudoPassword}\n`, { mode: 0o600 })
  const token = randomBytes(16).toString('hex')
  if (options.k3s !== undefined && !hasSysResource())
    say('this machine lacks CAP_SYS_RESOURCE: containerd and Cilium get settings that do without it')
  writeMigrate(dir)
  await createNetwork(name)
  const since = performance.now()
  await Promise.all(
    nodes.map(async (node) => {
      const machine = machineOf(state, node)
      const files = [...k3sOf(options, scenario, nodes, node, token), ...(scenario.files ?? [])]
      await createMachine(machine, nodes, authorizedKey, files)
      if (options.k3s !== undefined) copyRealK3s(options.k3s, machine)
      await powerOn(machine)
      await finishMachine(state, node.name, sudoPassword, options.k3s !== undefined)
    }),
  )
  say(`all nodes answer SSH after ${((performance.now() - since) / 1000).toFixed(1)} s`)
  const knownHosts = nodes.flatMap((node) => hostKeysOf(machineOf(state, node)))
  writeFileSync(`${dir}/known_hosts`, `${knownHosts.join('\n')}\n`, { mode: 0o600 })
  writeInventory(dir, name, nodes, options.k3s?.chart, hasSysResource(), options.digests)
}

/** Puts this program on the operator's PATH as `migrate`. */
function writeMigrate(dir: string): void {
  mkdirSync(`${dir}/bin`)
  // A drill starts it hundreds of times, so its compiled code is kept.
  const program = commandLine([process.execPath, application().commandLine])
  const text = `#!/bin/sh\nexport NODE_COMPILE_CACHE=${quote(`${dir}/compiled`)}\nexec ${program} "$@"\n`
  writeFileSync(`${dir}/bin/migrate`, text, { mode: 0o755 })
}

const machineOf = (state: LabState, node: PlannedNode): Machine => ({
  lab: state.name,
  name: node.name,
  address: node.address,
  rootfs: state.rootfs,
})

function k3sOf(
  options: Installed,
  scenario: Scenario,
  nodes: readonly PlannedNode[],
  node: PlannedNode,
  token: string,
): OwnFile[] {
  const off = components.filter((component) => !options.running.includes(component))
  const files = k3sFiles({
    node,
    firstServer: nodes[0]?.address ?? node.address,
    token,
    datastore: options.datastore,
    place: options.k3sConfig ?? 'default',
    // The stand-in has no components of its own, so the workload contains CoreDNS.
    disable: options.k3s === undefined ? [...off, 'coredns'] : off,
    ...(scenario.k3sFlags === undefined ? {} : { own: scenario.k3sFlags(node.name) }),
  })
  if (options.k3s !== undefined) return files
  return [...files, { path: '/usr/local/bin/k3s', content: standinK3s(), mode: 0o755 }]
}

/** Settings that are easier to make with the node's own programs than in its files. */
async function finishMachine(state: LabState, node: string, sudoPassword: string, real: boolean): Promise<void> {
  const inside = async (argv: [string, ...string[]], stdin = '', why = '') => {
    const { code, stderr } = await execIn(state.name, node, argv, { stdin })
    if (code !== 0)
      throw new FailedError(`${node}: ${argv.join(' ')} failed with exit code ${code}: ${stderr.trim()}${why}`)
  }
  await inside(['chpasswd'], `operatorpw:${sudoPassword}\n`)
  await inside(['ln', '-s', 'k3s', '/usr/local/bin/kubectl'])
  await inside(['ln', '-s', 'k3s', '/usr/local/bin/crictl'])
  await inside(['ln', '-s', 'k3s', '/usr/local/bin/ctr'])
  if (real) {
    // K3s brings its own, so few hosts have these. The stand-in needs them.
    await inside(['mkdir', hiddenPrograms])
    await inside(['mv', '/usr/sbin/ipset', '/usr/sbin/conntrack', hiddenPrograms])
  }
  if (state.iptables === 'legacy') {
    for (const family of ['iptables', 'ip6tables']) {
      await inside(['update-alternatives', '--quiet', '--set', family, `/usr/sbin/${family}-legacy`])
    }
  }
  const hint = `\nThis Node.js (${process.execPath}) needs libraries that Debian does not have by default. Use the Node.js that npm ci installs.`
  await inside(['/usr/lib/migrate-lab/bin/node', '--version'], '', hint)
}

/** @throws InputError when there is no such lab, FailedError when its creation stopped too early */
export function find(name: string = defaultLabName): Lab {
  const state = stateOf(name)
  const operatorNamespace = namespaceOf(name, 'operator')
  return {
    name,
    scenario: state.scenario,
    stateDir: labDir(name),
    inventoryFile: `${labDir(name)}/inventory.yaml`,
    nodes: state.nodes.map((node) => ({ ...node, pid: leaderOf(name, node.name)?.pid ?? null })),
    operatorNamespace,
    exec: (node, argv, options) => execIn(name, nodeOf(state, node).name, argv, options),
    run: (argv, options) =>
      run(inOperatorNamespace(name, argv), { ...options, env: { ...operatorEnv(name), ...options?.env } }),
  }
}

/** Like `Lab.run`, but in this terminal. Returns the exit code. */
export function runFromOperator(lab: Lab, argv: readonly [string, ...string[]]): Promise<number> {
  return runInTerminal(inOperatorNamespace(lab.name, argv), operatorEnv(lab.name))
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
    const state = readableState(name)
    return {
      name,
      createdAt: state?.createdAt ?? null,
      complete: state?.complete ?? false,
      scenario: state?.scenario ?? null,
      nodes: (state?.nodes ?? []).map((node) => ({
        ...node,
        pid: leaderOf(name, node.name)?.pid ?? null,
        faults: faultsOf(name, node.name),
      })),
    }
  })
}

/** An unreadable lab must not hide the others. */
function readableState(name: string): LabState | undefined {
  try {
    return readState(name)
  } catch (error) {
    if (error instanceof FailedError) return undefined
    throw error
  }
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
}

const faultsDir = (name: string, node: string) => `${nodeDir(name, node)}/faults`

function faultsOf(name: string, node: string): string[] {
  return existsSync(faultsDir(name, node)) ? readdirSync(faultsDir(name, node)) : []
}

/** Gives a node a fault. If the node is on, it takes effect at once. */
export function breakNode(name: string, node: string, fault: Fault): void {
  const lab = stateOf(name)
  writeFileSync(`${faultsDir(name, nodeOf(lab, node).name)}/${fault.name}`, fault.value)
}

/** Removes a fault from a node. @throws InputError when the node does not have it */
export function mendNode(name: string, node: string, fault: FaultName): void {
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
  rmSync(labDir(name), { recursive: true, force: true })
  if (readdirSync(places.state).length === 0) rmdirSync(places.state)
}
