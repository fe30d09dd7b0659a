/** A story is a list of events on one cluster. main.ts has their forms. */
import { duration } from '../../../src/base/duration.ts'
import type { EngineEvent } from '../../../src/engine/events.ts'
import { eventText } from '../../../src/report/event-text.ts'
import { reconcile } from '../cluster/evolve.ts'
import { hasQuorum } from '../cluster/schedule.ts'
import { deleteNode } from '../cluster/workloads.ts'
import type { OperatorProcess } from '../operator/process.ts'
import type { Site } from '../owner/site.ts'
import { type Alter, unaltered } from '../play.ts'
import { heal, isOver, nodesWith, type Sick, sicken } from './sicknesses.ts'
import { atMoments } from './sites.ts'

export type Exit = Awaited<ReturnType<Site['exit']>> & { tookMs: number }

/** A sickness, from its beginning to its end. `toMs` is infinite while it lasts. */
export interface Episode {
  sick: Sick
  fromMs: number
  toMs: number
}

/** The commands after this event come from a machine that has only the inventory. */
export const anotherMachine = 'another machine'

const msOf = (seconds: string): number => Number.parseInt(seconds, 10) * 1000

export class Story {
  readonly site: Site
  readonly episodes: Episode[] = []
  /** What the operator was asked. The answer is yes, unless `alter` gives another. */
  readonly questions: { text: string; atMs: number; waitedMs: number }[] = []
  /** Gets each line that `migrate` says. */
  hear: ((line: string) => void) | undefined
  /** Called at each instant of a command. */
  look: () => void = () => undefined
  /** Called when a command ends, before anything else happens. */
  atExit: (exit: Exit) => void = () => undefined
  /** A mistake that a test plants. */
  /** false: as with `--yes`. */
  isAsked = true
  alter: Alter = unaltered
  #answerMs = 0

  constructor(site: Site) {
    this.site = site
  }

  get #lasting(): Episode[] {
    return this.episodes.filter(({ toMs }) => toMs === Number.POSITIVE_INFINITY)
  }

  get sick(): Sick[] {
    return this.#lasting.map(({ sick }) => sick)
  }

  /** @returns how the command ended. null: the event is no command */
  async play(event: string): Promise<Exit | null> {
    const [verb, word, last] = event.split(/,? /)
    if (['run', 'resume', 'rollback', 'verify'].includes(verb)) return await this.#type(event)
    if (verb === 'wait') await this.site.simulation.idle(msOf(word))
    else if (verb === 'agents') this.site.state.dials = last
    else if (verb === 'questions') this.#answerMs = msOf(last)
    else if (event === anotherMachine) this.site.runs = []
    else if (verb.startsWith('gone:')) this.#takeOut(verb.slice('gone:'.length))
    else this.#befall(event)
    this.#noteEnds()
    return null
  }

  /** `down:a2`, `down:a2 for 90s`, `heal down:a2` or `heal` */
  #befall(event: string): void {
    const { simulation, state } = this.site
    const [first, second, time] = event.split(' ')
    if (first === 'heal') {
      for (const episode of this.#lasting) if ([undefined, episode.sick].includes(second as Sick)) this.#heal(episode)
      return
    }
    const episode = { sick: first as Sick, fromMs: state.nowMs, toMs: Number.POSITIVE_INFINITY }
    if (this.sick.includes(episode.sick)) return
    sicken(state, episode.sick)
    this.episodes.push(episode)
    if (time !== undefined) simulation.wakeAfter(msOf(time), () => this.#heal(episode))
  }

  #heal(episode: Episode): void {
    if (!this.#lasting.includes(episode)) return
    episode.toMs = this.site.state.nowMs
    heal(this.site.state, episode.sick)
  }

  #noteEnds(): void {
    const { state } = this.site
    for (const episode of this.#lasting) if (isOver(state, episode.sick)) episode.toMs = state.nowMs
  }

  /** docs/recovery.md#a-node-is-gone-for-good */
  #takeOut(name: string): void {
    const { site } = this
    const { state, inventory } = site
    if (!(name in state.nodes)) throw new Error(`gone:${name}: there is no such node`)
    if (!hasQuorum(state)) throw new Error(`gone:${name}: without a quorum, no Node can be deleted`)
    for (const episode of this.#lasting)
      if (nodesWith(state, episode.sick).length === 1 && episode.sick.endsWith(`:${name}`)) episode.toMs = state.nowMs
    deleteNode(state, name)
    reconcile(state)
    const nodes = inventory.nodes.filter((node) => node.name !== name)
    const lifeboat =
      inventory.lifeboat === name ? nodes.findLast(({ role }) => role === 'server').name : inventory.lifeboat
    const others = nodes.filter((node) => node.name !== lifeboat)
    const canary = inventory.canary === name ? others.at(-1).name : inventory.canary
    site.inventory = { ...inventory, nodes, lifeboat, canary }
  }

  async #type(event: string): Promise<Exit> {
    const { site } = this
    const [line, ...meanwhile] = event.split(', ')
    const startMs = site.state.nowMs
    const waiting = new Set(meanwhile)
    const withoutMoment = (trouble: string) => trouble.replace(/ at \S+/, '')
    const befall = (trouble: string) => (process: OperatorProcess) => {
      waiting.delete(trouble)
      if (trouble.startsWith('kill ')) process.die()
      else this.#befall(withoutMoment(trouble))
    }
    atMoments(
      site.simulation,
      meanwhile.map((trouble) => [/ at (\S+)/.exec(trouble)[1], befall(trouble)]),
    )
    const { onInstant } = site.simulation
    site.simulation.onInstant = (process, point) => {
      this.#noteEnds()
      this.look()
      onInstant(process, point)
    }
    const tell = (news: string) => this.hear?.(`${duration(site.state.nowMs - startMs).padStart(12)}  ${news}`)
    const emit = this.hear ? listener(tell) : () => undefined
    site.mistake = {
      context: (context, simulation) => this.#asking(this.alter({ ...context, emit }, simulation), tell),
    }
    const exit = { ...(await site.exit(line)), tookMs: site.state.nowMs - startMs }
    site.simulation.onInstant = () => undefined
    this.#noteEnds()
    this.atExit(exit)
    // The command has ended before their moment.
    for (const trouble of waiting) if (!trouble.startsWith('kill ')) this.#befall(withoutMoment(trouble))
    return exit
  }

  #asking(context: Parameters<Alter>[0], tell: (news: string) => void): ReturnType<Alter> {
    const { operator, clock } = context
    const goOnWithout = async (text: string) => {
      tell(`asks: ${text}`)
      this.questions.push({ text, atMs: this.site.state.nowMs, waitedMs: this.#answerMs })
      if (this.#answerMs > 0) await clock.sleep(this.#answerMs)
      return (await operator.goOnWithout?.(text)) ?? true
    }
    return this.isAsked ? { ...context, operator: { ...operator, goOnWithout } } : context
  }
}

/** Leaves out what a wait repeats. */
function listener(tell: (news: string) => void): (said: EngineEvent) => void {
  const waits = new Map<string, string>()
  return (said) => {
    if (said.kind === 'task-said') {
      if (waits.get(said.target) !== said.message) tell(`${said.target}: ${said.message}`)
      waits.set(said.target, said.message)
      return
    }
    if (said.kind === 'round-waiting' && waits.get('') === said.what) return
    waits.set('', said.kind === 'round-waiting' ? said.what : '')
    const news = said.kind === 'step-started' ? `[${said.step.stepId}]` : eventText(said)
    if (news !== null) tell(news)
  }
}
