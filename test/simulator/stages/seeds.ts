/** Nodes reboot, die, join and leave while stages are applied and undone, and commands are repeated. A seed draws all of it. */
import { parseYaml, sameValues, yamlText } from '../../../src/base/yaml-text.ts'
import { differences } from '../../../src/cluster/values/paths.ts'
import { isAtRest } from '../../../src/engine/state.ts'
import { Marks } from '../../../src/inventory/marks.ts'
import { powerOff, powerOn, reconcile } from '../cluster/evolve.ts'
import { hasQuorum } from '../cluster/schedule.ts'
import { deleteNode } from '../cluster/workloads.ts'
import type { OperatorProcess } from '../operator/process.ts'
import type { Site } from '../owner/site.ts'
import { runState } from '../play.ts'
import { between, oneOf, type RandomState } from '../random.ts'
import { atMoments } from '../sick/sites.ts'
import { join, leaveBehind, moved, nodesWithOther, nodesWithoutAgent, plain, twoStages, withValues } from './cluster.ts'

const valueSets = {
  'two stages': twoStages,
  'only cilium-config': { ...plain, debug: { enabled: true }, extraConfig: { 'some-option': 'on' } },
  'a bad value': { ...twoStages, extraConfig: { 'some-option': 'poison' } },
  'without kube-proxy': { ...plain, kubeProxyReplacement: true, debug: { enabled: true } },
}
type Kind = keyof typeof valueSets
/** The last restarts K3s, and takes twice as long. */
const kinds = Object.keys(valueSets).flatMap((kind, at) => Array(at < 3 ? 3 : 1).fill(kind)) as [Kind, ...Kind[]]

/** For each set of values, the moved cluster with a run that has done all before its first stage. */
export async function prepareStarts(): Promise<Record<Kind, Site>> {
  const [origin, starts] = [await moved(), {} as Record<Kind, Site>]
  origin.state.cilium.badValues = { word: 'poison', how: 'crash' }
  for (const [kind, values] of Object.entries(valueSets)) {
    const site = withValues(origin.fork(), values)
    const error = await site.type('run --until quiet')
    if (error !== null) throw new Error(error)
    starts[kind] = site
  }
  return starts
}

export interface Played {
  /** What happened, line by line. */
  told: string[]
  wrong: string[]
  /** How many commands ended with 0, and were judged. */
  judged: number
}

type Plan = Site['runs'][number]['of']['plan']

const stagesIn = ({ steps }: Plan): string[] => steps.flatMap(({ stepId }) => /^(.+)-strategy$/.exec(stepId)?.[1] ?? [])
const valuesAfter = ({ steps }: Plan, stage: string): string =>
  Object(steps.find(({ stepId }) => stepId === `${stage}-strategy`).tasks[0].change).after.values

/** @param mistake a mistake that a test plants */
export async function playSeed(
  starts: Record<Kind, Site>,
  seed: number,
  mistake: Site['mistake'] = {},
): Promise<Played> {
  const random: RandomState = { random: seed }
  const kind = oneOf(random, kinds)
  const site = Object.assign(starts[kind].fork(), { mistake })
  const { state, simulation } = site
  state.random = seed
  simulation.tracesWrites = false
  const played: Played = { told: [kind], wrong: [], judged: 0 }
  const tell = (line: string) => played.told.push(line)
  const any = (names: string[]) => oneOf(random, names as [string, ...string[]])
  const agents = () => Object.keys(state.nodes).filter((name) => name !== 's1')
  let nextNode = 3

  const events: Record<string, (process?: OperatorProcess) => string | false> = {
    reboots() {
      const name = any(Object.keys(state.nodes))
      powerOff(state, state.nodes[name], between(random, 1, 40) * 1000)
      return name
    },
    dies() {
      const name = any(Object.keys(state.nodes))
      powerOff(state, state.nodes[name], Number.POSITIVE_INFINITY)
      return name
    },
    joins() {
      if (nextNode > 4) return false
      join(state, `a${nextNode}`)
      return `a${nextNode++}`
    },
    leaves() {
      if (agents().length < 2 || !hasQuorum(state)) return false
      const name = any(agents())
      deleteNode(state, name)
      return name
    },
    'is killed'(process) {
      process?.die()
      return process !== undefined && 'migrate'
    },
  }
  const draw = () =>
    any(['reboots', 'reboots', 'reboots', 'reboots', 'joins', 'joins', 'joins', 'dies', 'leaves', 'is killed'])
  const befall = (event: string, process?: OperatorProcess) => {
    const name = events[event](process)
    if (name) tell(`  ${name} ${event}`)
    reconcile(state)
  }
  async function repair(): Promise<void> {
    for (const node of Object.values(state.nodes))
      if (!node.powered && !(`power-on:${node.name}` in state.pending)) powerOn(state, node)
    reconcile(state)
    await simulation.idle(90_000)
  }

  /** A plan has marks in place of the values that it hides. */
  const atStart = parseYaml(state.cilium.release.values)
  const unmarked = (values: string) => yamlText(new Marks([valueSets[kind]]).restore(parseYaml(values), [atStart]))

  /** What a command that has ended with 0 says the cluster has. */
  function claimOf(line: string): string {
    const { plan, facts } = site.runs[0].of
    const [verb, , to] = line.split(' ')
    if (verb === 'rollback') return to === undefined ? facts.kube.cilium.chart.values : valuesAfter(plan, to)
    return valuesAfter(plan, stagesIn(plan).at(-1))
  }

  async function judge(line: string, claim: string): Promise<void> {
    played.judged += 1
    const { values } = state.cilium.release
    const later = simulation.fork()
    await later.idle(120_000)
    const found = {
      'the release has other values': sameValues(values, claim) ? [] : differences(parseYaml(values), parseYaml(claim)),
      'other values run': nodesWithOther(state, claim),
      'two minutes later, other values run': nodesWithOther(later.state, claim),
      'two minutes later, no agent runs': nodesWithoutAgent(later.state),
    }
    for (const [what, where] of Object.entries(found))
      if (where.length > 0) played.wrong.push(`after ${line}, ${what}: ${where.join(', ')}`)
  }

  async function type(line: string, troubles: number): Promise<number | 'killed'> {
    tell(line)
    // The owner takes a deleted node out of the inventory, and adds none before a new run.
    const nodes = site.inventory.nodes.filter(({ name }) => name in state.nodes)
    const canary = site.inventory.canary in state.nodes ? site.inventory.canary : nodes.at(-1).name
    site.inventory = { ...site.inventory, nodes, canary }
    const moments = Array.from({ length: troubles }, () => `${between(random, 1, 30)}${any(['s', 'th'])}`)
    atMoments(
      simulation,
      moments.map((moment) => [moment, (process) => befall(draw(), process)]),
    )
    const { direction, rollbackTo } = await runState(site.runs[0])
    const { code, error } = await site.exit(line)
    simulation.onInstant = () => undefined
    tell(`  exit code ${code}${error === null ? '' : `: ${error}`}`)
    // A resume continues a rollback that is not finished.
    const meant =
      line.startsWith('resume') && direction === 'rollback'
        ? `rollback${rollbackTo ? ` --to ${rollbackTo}` : ''}`
        : line
    if (code === 0) await judge(line, unmarked(claimOf(meant)))
    return code
  }

  let line = 'resume'
  for (let count = between(random, 2, 4); count > 0; count--) {
    if (between(random, 0, 2) === 0) befall(draw())
    if (between(random, 0, 2) > 0) await repair()
    const { checkpoints, finished } = await runState(site.runs[0])
    const stages = stagesIn(site.runs[0].of.plan)
    const back = ['rollback', ...stages.filter((id) => checkpoints.includes(id)).map((id) => `rollback --to ${id}`)]
    const stops = stages.flatMap((id) => [id, `${id}-operator`, `${id}-served-1`]).map((id) => `resume --until ${id}`)
    const isFirst = !checkpoints.some((id) => id.endsWith('-values')) && finished === null
    const ahead = finished === null ? ['resume', any(stops)] : []
    if (between(random, 0, 3) > 0) line = any(isFirst ? ahead : [...ahead, ...back])
    await type(line, between(random, 0, 3))
  }

  // No story ends in a cluster that the commands can't get out of.
  await repair()
  const reached = await runState(site.runs[0])
  const { finished, direction } = reached
  const isWhole = site.runs[0].of.inventory.nodes.every(({ name }) => name in state.nodes)
  const isStopped = kind === 'a bad value' || (kind === 'without kube-proxy' && nextNode > 3)
  const goesOn = finished === null && direction === 'forward' && isWhole && !isStopped && between(random, 0, 1) === 0
  const last = goesOn ? 'resume' : 'rollback'
  // Only while no step has failed may a rollback ask about a node that has joined without kube-proxy.
  if (kind === 'without kube-proxy' && isAtRest(reached)) leaveBehind(site, 'a3', 'a4')
  if ((await type(last, 0)) !== 0) played.wrong.push(`${last} fails on a cluster that is well`)
  return played
}
