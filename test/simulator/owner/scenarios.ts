/** P25: commands and runbooks, mixed with what owners do. A command refuses with nothing changed, or leaves a working cluster. */
import { expect } from 'vitest'
import { runbooks } from '../../../runbooks/runbooks.ts'
import { withPodCidr } from '../../../src/inventory/move.ts'
import { inventoryOf } from '../base.ts'
import { makeCluster } from '../cluster/make.ts'
import { attempt, attemptFromOutside } from '../cluster/reach.ts'
import { differences, endStateOf } from '../end-state.ts'
import { between, oneOf } from '../random.ts'
import { sight } from '../sighting.ts'
import { Simulation } from '../simulation.ts'
import { remove } from '../spare-node.ts'
import { deeds, deployed, fluxKey, policyKey, repairs, rest, shapeWith } from './deeds.ts'
import { type Mistake, Site } from './site.ts'

const cluster = new Simulation(makeCluster(shapeWith(2), 1))
remove(cluster)
const flannel = new Site(cluster, inventoryOf(shapeWith(1)))
const ownRange = flannel.fork()
ownRange.inventory = {
  ...flannel.inventory,
  accept: [...flannel.inventory.accept, 'policies-paused'],
  cilium: { ...flannel.inventory.cilium, ...withPodCidr('10.52.0.0/16') },
}

async function after(from: Site, command: string): Promise<Site> {
  const site = from.fork()
  expect(await site.type(command)).toBeNull()
  await rest(site)
  site.simulation.trace = []
  return site
}
const prepared = await after(flannel, 'run --until proved')
const trial = await after(prepared, 'resume --until trial')
const commit = await after(trial, 'resume --until commit-agents')
export const beginnings = {
  flannel,
  prepared,
  trial,
  commit,
  moved: await after(commit, 'resume'),
  'moved by restarts': await after(ownRange, 'run'),
}

/** Up to 0.17.2 the release kept the move's own values. Today it does so only for the stages of a values file. */
async function withValuesOfMove(): Promise<Site> {
  const site = flannel.fork()
  const wanted = { file: 'values.yaml', values: {}, lines: {}, release: {} }
  site.inventory = { ...flannel.inventory, cilium: { ...flannel.inventory.cilium, wanted } }
  const moved = await after(site, 'run --runbook k3s-flannel-to-cilium-in-place')
  // A second move takes Cilium's policies for ones that nothing enforces.
  return Object.assign(moved, {
    inventory: { ...flannel.inventory, accept: [...flannel.inventory.accept, 'policies-enforced'] },
  })
}
export const movedFormerly = await withValuesOfMove()

const optionsOf = { 'k3s-flannel-to-cilium-live': ' --policies open', 'routing-mode-change': ' --to native' }
const ofRunbooks = Object.keys(runbooks).map((name) => `run --runbook ${name}${optionsOf[name] ?? ''}`)
const usual = ['run', 'run', 'rollback', 'rollback', 'resume', 'rollback --to before-switch', 'run plan.json', 'verify']

/** By the simulator's own view. The pods of a node that joined during a move are apart until it is brought along. */
function faultsOf({ state }: Site): string[] {
  const nodes = Object.values(state.nodes)
  const isWaiting = state.nodes.a2 && !state.nodes.a2.handover && state.nodes.s1.handover
  const { apart, open } = sight(state)
  const isServed = (node) =>
    attempt(state, node, '-', '10.43.0.10', 53) === 'ok' && attemptFromOutside(state, node.address, 30080) === 'open'
  return [
    ...apart.map((pod) => `${pod} is cut off`),
    ...open.map((pod) => `no policy protects ${pod}`),
    ...state.pods.filter(({ ready }) => !ready).map(({ name }) => `${name} is not ready`),
    ...nodes
      .filter((node) => !isServed(node) || !(node.runs.proxy || state.cilium.release))
      .map(({ name }) => `${name} has no Services`),
  ].filter((line) => !(isWaiting && /a2|db-1/.test(line)))
}

/** Types one command, and judges it. @returns its refusal */
async function judged(site: Site, command: string, told: string[]): Promise<string | null> {
  const { state, simulation } = site
  const [before, release] = [endStateOf(state), deployed(state)]
  const isFluxActive = state.objects[fluxKey] && !state.objects[fluxKey].spec.suspend
  const isEncrypted = release?.values.encryption && state.nodes.s1.handover?.network !== 'flannel'
  const versions = new Set<string>()
  let applied = state.cilium.release
  simulation.onInstant = () => {
    if (state.cilium.release && state.cilium.release !== applied) versions.add(state.cilium.release.version)
    applied = state.cilium.release
  }
  const refusal = await site.type(command)
  await rest(site)
  simulation.trace = []
  told.push(`migrate ${command}${refusal === null ? '' : `\n${refusal}`}`.replaceAll('\n', '\n    '))
  const changes = differences(before, endStateOf(state)).filter((line) => !/\/lock\/owner |"kind":"Lease"/.test(line))
  const now = deployed(state)
  // Who plans this runbook asks for a cluster without Cilium, and reads what that means.
  const isAskedFor = command.includes('cilium-to-flannel')
  const hasSwitchedBack = refusal?.includes('The switch back is made') && state.nodes.s1.handover?.network === 'flannel'
  const harms = [
    ...faultsOf(site),
    release && [...versions].some((one) => one !== release.version) && "Cilium's version changed",
    release && isFluxActive && (versions.size > 0 || !now) && 'it acted behind the back of Flux',
    !isAskedFor && isEncrypted && !now?.values.encryption && 'WireGuard is gone',
    !isAskedFor && release && !now && state.objects[policyKey] && "the owner's policy is no longer enforced",
    refusal !== null && changes.length > 0 && !hasSwitchedBack && `it failed half-way: ${changes[0].slice(0, 200)}`,
  ].filter(Boolean)
  if (harms.length > 0) throw new Error(`${harms.join('; ')}\n${told.join('\n')}`)
  return refusal
}

/** These say that the command makes no sense here, and there is nothing to follow. */
const finalAnswers = [
  /^there is no such run/,
  /is not a checkpoint of this run/,
  /restarts pods into a new range, but|keeps the pods' addresses, but/,
]

/** Follows the advice of each refusal, until a command works. */
async function insist(site: Site, command: string, told: string[], tries = 6): Promise<void> {
  const refusal = await judged(site, command, told)
  if (refusal === null || finalAnswers.some((one) => one.test(refusal))) return
  const todo = repairs.flatMap(([words, repair]) =>
    [...refusal.matchAll(new RegExp(words, 'g'))].map(
      ([, ...named]) =>
        () =>
          repair(site, ...named),
    ),
  )
  // The owner keeps a change that has made a plan drift, and takes the other way out.
  const advice = refusal.replace('Undo what has changed since the plan was made; then: migrate resume', '')
  const [, verb, flags] =
    /(?:To do|next): .*?migrate (plan|run|resume|rollback)((?: --[a-z]+ [a-z0-9-]+)*)/.exec(advice) ?? []
  if (tries === 0 || (todo.length === 0 && !verb)) throw new Error(`its advice leads nowhere\n${told.join('\n')}`)
  const { inventory } = site
  for (const repair of todo) await repair()
  await rest(site)
  // A saved plan is for the inventory as it was.
  const again = command === 'run plan.json' && site.inventory !== inventory ? 'run' : command
  await insist(site, todo.length > 0 ? again : `${verb === 'plan' ? 'run' : verb}${flags}`, told, tries - 1)
}

/** @param events a beginning, and then deeds and commands */
export async function playScenario([beginning, ...events]: readonly string[], mistake: Mistake = {}): Promise<Site> {
  const site = Object.assign({ ...beginnings, 'moved formerly': movedFormerly }[beginning].fork(), { mistake })
  const told = [beginning]
  for (const event of events) {
    if (event in deeds) {
      told.push(`the owner ${event}`)
      await deeds[event](site)
      await rest(site)
    } else await insist(site, event, told)
  }
  return site
}

export function scenarioOf(seed: number): string[] {
  const random = { random: seed * 7_919 }
  const round = () => [
    ...Array.from({ length: between(random, 1, 2) }, () => oneOf(random, Object.keys(deeds))),
    oneOf(random, oneOf(random, [usual, usual, ofRunbooks])),
  ]
  return [oneOf(random, [...Object.keys(beginnings), 'moved', 'moved']), ...round(), ...round()]
}
