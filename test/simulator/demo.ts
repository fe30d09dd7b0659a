/**
 * `npm run demo`: the move in place on a simulated cluster, with a rollback, a kill and a resume.
 * Exits with 1 if the move fails, or breaks a promise.
 */

import { duration } from '../../src/base/duration.ts'
import { FailedError, InputError } from '../../src/base/errors.ts'
import { failureOf, failureText } from '../../src/cli/failure.ts'
import { ignoreClosedPipe, terminalOf } from '../../src/cli/terminal.ts'
import type { EngineEvent } from '../../src/engine/events.ts'
import { eventText } from '../../src/report/event-text.ts'
import { planText } from '../../src/report/plan-text.ts'
import { stepHeadings } from '../../src/report/step-headings.ts'
import { coloursOf, paragraph, table } from '../../src/report/table.ts'
import { type Base, prepare } from './base.ts'
import { inPlace } from './campaign.ts'
import { runningSandboxes } from './cluster/handover.ts'
import { endStateOf } from './end-state.ts'
import { arrive } from './play.ts'
import { brokenPromises } from './promises/all.ts'
import type { Simulation } from './simulation.ts'

interface Part {
  /** Its column in the table at the end. */
  name: string
  title: string
  command: string
  direction: 'forward' | 'back'
  checkpoint?: string
  /** The engine's fault point at which the demo kills `migrate`, and what it then says. */
  kill?: { point: string; says: string }
}

const parts: Part[] = [
  {
    name: 'trial',
    title: '2. The trial: the running pods switch to Cilium, while flannel keeps running for a fast rollback',
    command: 'migrate run plan.json --until trial',
    direction: 'forward',
    checkpoint: 'trial',
  },
  {
    name: 'rollback',
    title: '3. A rollback: the pods return to flannel, and Cilium stays installed',
    command: 'migrate rollback --to before-switch',
    direction: 'back',
    checkpoint: 'proved',
  },
  {
    name: 'killed',
    title:
      '4. The pods switch again, and the commit ends the trial: K3s restarts without flannel. But migrate is killed',
    command: 'migrate resume',
    direction: 'forward',
    kill: {
      point: 'task.afterApply:commit-servers',
      says: 'KILLED, as by kill -9. One of the three servers has restarted, and migrate has not recorded that yet.',
    },
  },
  {
    name: 'resumed',
    title: '5. The resume: migrate reads its record of the run, checks the interrupted server, and finishes the move',
    command: 'migrate resume',
    direction: 'forward',
  },
]

const words = [
  ['runbook', 'the list of steps that a run goes through'],
  ['wave', 'a group of nodes that restart together'],
  ['canary, lifeboat', 'the node that gets Cilium first, and the server that gets it last'],
  ['keeper', 'a service on each node that keeps its pods on the chosen network'],
  ['guard', "a timer that restores a node's network if a step cuts the node off"],
  ['trial, commit', 'the time in which you try Cilium while flannel still runs, and the step that ends it'],
]

const onRealNodes = 'To practise on a real K3s, read docs/practice-cluster.md'
const whatIsReal = [
  ['Real:', "migrate's checks, planner, steps, engine and rollback. The demo prints only a part of their output."],
  ['Simulated:', "the nodes, migrate's scripts on them, SSH, K3s, flannel, Cilium, all traffic and the clock."],
]

const { colour, width } = terminalOf(process, process.env, true)
const { bold, cyan } = coloursOf(colour)
const say = (lines: readonly string[]): void => console.log(lines.join('\n'))
const heading = (title: string): void => say(['', ...paragraph(title, width).map(bold)])
const showCommand = (command: string): void => say([`On your cluster: ${cyan(command)}`, ''])

/** From the simulator's state, not from what `migrate` reports. */
function count({ state, origin }: Simulation): Record<string, number> {
  const nodes = Object.values(state.nodes)
  const pods = nodes.flatMap(runningSandboxes)
  const atFirst = Object.values(origin.nodes).flatMap(runningSandboxes)
  const reach = endStateOf(state).reach ?? []
  return {
    'pods on flannel': pods.filter(({ network }) => network === 'flannel').length,
    'pods on Cilium': pods.filter(({ network }) => network === 'cilium').length,
    'pods that restarted': atFirst.filter(({ id }) => !pods.some((now) => now.id === id)).length,
    'pods with a new address': atFirst.filter(({ pod, ip }) => pods.find((now) => now.pod === pod)?.ip !== ip).length,
    'connections that work': reach.filter((line) => line.endsWith(': ok')).length,
    'connections that are denied': reach.filter((line) => !line.endsWith(': ok')).length,
    'nodes that have flannel': nodes.filter(({ links }) => links.some(({ name }) => name === 'flannel.1')).length,
  }
}

/** Prints a line for each step and each undo. It leaves out the checks, and each task that was not interrupted. */
function progress(): (event: EngineEvent) => void {
  const headings = stepHeadings()
  const interrupted = new Set<string>()
  const isNews = (event: EngineEvent): boolean => {
    if (event.kind === 'task-in-doubt') interrupted.add(event.target)
    if (event.kind === 'task-found-done' || event.kind === 'task-done') return interrupted.delete(event.target)
    return event.kind === 'task-in-doubt' || event.kind === 'undo-started' || event.kind.endsWith('-finished')
  }
  return (event) => {
    const begun = headings(event)
    if (begun === 'hidden' || begun?.step.kind === 'gate') return
    const news = isNews(event) ? eventText(event) : null
    const line = begun === null ? news : `[${begun.place}] ${begun.step.title}`
    if (line !== null) say(paragraph(line, width, '  ', '      '))
  }
}

async function show(base: Base, { title, command, direction, checkpoint, kill }: Part): Promise<void> {
  heading(title)
  showCommand(command)
  const { simulation } = base
  const startMs = simulation.state.nowMs
  simulation.onInstant = (migrate, point) => {
    if (kill && point === kill.point) migrate.die()
  }
  const end = await arrive(simulation, base, direction, checkpoint, (context) => ({ ...context, emit: progress() }))
  if (end !== (kill ? 'killed' : 'arrived')) throw new FailedError(`${command}: ${end}`)
  const took = `That took ${duration(simulation.state.nowMs - startMs)} on the simulated clock.`
  say(paragraph(kill?.says ?? took, width, '  ', '  '))
}

async function main(): Promise<void> {
  if (process.argv.length > 2) throw new InputError('the demo takes no options', { next: onRealNodes })
  heading('A simulated K3s cluster (servers s1 to s3, agent a1) moves from flannel to Cilium while its pods run')
  say(table(whatIsReal, width))

  heading('Words')
  say(table(words, width))

  heading('1. The plan: what will change, and what that interrupts')
  showCommand('migrate plan -o plan.json')
  const base = await prepare(inPlace)
  const { simulation } = base
  simulation.state.pace = 1
  say(planText({ ...base.run.plan, id: 'demo' }, { colour, width, verbose: false }).split('\n\n', 1))

  const before = count(simulation)
  const counts = [before]
  for (const part of parts) {
    await show(base, part)
    counts.push(count(simulation))
  }

  heading('Counted on the simulated nodes, after each command')
  const rows = Object.keys(before).map((what) => [what, ...counts.map((one) => String(one[what]))])
  say(table([['', 'before', ...parts.map(({ name }) => name)], ...rows], width))
  const broken = brokenPromises({ base, trace: simulation.trace, simulation })
  if (broken.length > 0) throw new FailedError(broken.join('\n'))
  say(['', onRealNodes])
}

ignoreClosedPipe(process.stdout)
await main().catch((error: unknown) => {
  const failure = failureOf(error)
  process.stderr.write(failureText(failure))
  process.exitCode = failure.exitCode
})
