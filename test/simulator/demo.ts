/** `npm run demo`: the move in place on a simulated cluster. Exits with 1 if the move fails, or breaks a promise. */
import { createColors } from 'picocolors'
import { duration } from '../../src/base/duration.ts'
import { FailedError, InputError } from '../../src/base/errors.ts'
import { failureOf, failureText } from '../../src/cli/failure.ts'
import { ignoreClosedPipe, terminalOf } from '../../src/cli/terminal.ts'
import type { EngineEvent } from '../../src/engine/operator.ts'
import { eventText } from '../../src/report/event-text.ts'
import { planText } from '../../src/report/plan-text.ts'
import { stepHeadings } from '../../src/report/step-headings.ts'
import { paragraph, table } from '../../src/report/table.ts'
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
}

const parts: Part[] = [
  {
    name: 'trial',
    title: 'The trial: Cilium takes over the running pods, and flannel stands by',
    command: 'migrate run plan.json --until trial',
    direction: 'forward',
    checkpoint: 'trial',
  },
  {
    name: 'switch back',
    title: 'The switch back: flannel carries the pods again, and Cilium stays ready',
    command: 'migrate rollback --to before-switch',
    direction: 'back',
    checkpoint: 'proved',
  },
  {
    name: 'commit',
    title: 'The commit: the pods switch again, then flannel and kube-router go',
    command: 'migrate resume',
    direction: 'forward',
  },
]

const onRealNodes = 'To practise on a real K3s, read docs/practice-cluster.md'
const whatIsReal = [
  ['Real:', "migrate's checks, planner, runbook, engine and rollback. The demo calls them, and shortens their output."],
  ['Simulated:', "the nodes, migrate's scripts on them, SSH, K3s, flannel, Cilium, all traffic and the clock."],
]

const { colour, width } = terminalOf(process, process.env, true)
const { bold, cyan } = createColors(colour)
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

/** Prints a line for each step and each undo, and leaves out the tasks on each node. */
function progress(): (event: EngineEvent) => void {
  const headings = stepHeadings()
  return (event) => {
    const begun = headings(event)
    if (begun === 'hidden') return
    const news = event.kind === 'undo-started' || event.kind.endsWith('-finished') ? eventText(event) : null
    const line = begun === null ? news : `[${begun.place}] ${begun.step.stepId}: ${begun.step.title}`
    if (line !== null) say(paragraph(line, width, '  ', '      '))
  }
}

async function show(base: Base, { title, command, direction, checkpoint }: Part): Promise<void> {
  heading(title)
  showCommand(command)
  const { simulation } = base
  const startMs = simulation.state.nowMs
  const end = await arrive(simulation, base, direction, checkpoint, (context) => ({ ...context, emit: progress() }))
  if (end !== 'arrived') throw new FailedError(`${command}: ${end}`)
  say([`  That took ${duration(simulation.state.nowMs - startMs)} on the simulated clock.`])
}

async function main(): Promise<void> {
  if (process.argv.length > 2) throw new InputError('the demo takes no options', { next: onRealNodes })
  heading('A simulated K3s cluster moves from flannel to Cilium while its pods run')
  say(table(whatIsReal, width))

  heading('The plan: what will change, and what that interrupts')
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

  heading('Counted on the simulated nodes')
  const rows = Object.keys(before).map((what) => [what, ...counts.map((one) => String(one[what]))])
  say(table([['', 'before', ...parts.map(({ name }) => name)], ...rows], width))
  const broken = brokenPromises({ base, trace: simulation.trace, simulation })
  if (broken.length > 0) throw new FailedError(broken.join('\n'))
  say(['', ...table(whatIsReal, width), '', onRealNodes])
}

ignoreClosedPipe(process.stdout)
await main().catch((error: unknown) => {
  const failure = failureOf(error)
  process.stderr.write(failureText(failure))
  process.exitCode = failure.exitCode
})
