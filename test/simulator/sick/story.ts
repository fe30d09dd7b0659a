/** A story is a list of events on one cluster. main.ts has their forms. */
import { duration } from '../../../src/base/duration.ts'
import type { EngineEvent } from '../../../src/engine/operator.ts'
import { eventText } from '../../../src/report/event-text.ts'
import type { OperatorProcess } from '../operator/process.ts'
import type { Site } from '../owner/site.ts'
import { type Alter, unaltered } from '../play.ts'
import { heal, type Sick, sicken } from './sicknesses.ts'
import { atMoments } from './sites.ts'

export type Exit = Awaited<ReturnType<Site['exit']>> & { tookMs: number }

export class Story {
  readonly site: Site
  sick: Sick[] = []
  /** Gets each line that `migrate` says. */
  hear: (line: string) => void = () => undefined
  /** Called at each instant of a command, with the time since its start. */
  look: (afterMs: number) => void = () => undefined
  /** A mistake that a test plants. */
  alter: Alter = unaltered

  constructor(site: Site) {
    this.site = site
  }

  /** @returns how the command ended. null: the event is no command */
  async play(event: string): Promise<Exit | null> {
    const { simulation, state } = this.site
    const [verb, word] = event.split(/,? /)
    if (['run', 'resume', 'rollback', 'verify'].includes(verb)) return await this.#type(event)
    if (verb === 'wait') await simulation.idle(Number.parseInt(word, 10) * 1000)
    else if (verb === 'heal') for (const sick of this.sick.splice(0)) heal(state, sick)
    else this.#sicken(event as Sick)
    return null
  }

  #sicken(sick: Sick): void {
    sicken(this.site.state, sick)
    this.sick.push(sick)
  }

  async #type(event: string): Promise<Exit> {
    const { site } = this
    const [line, ...meanwhile] = event.split(', ')
    const startMs = site.state.nowMs
    const troubles = meanwhile.map((one) => one.split(' at '))
    const befall = (what: string) => (process: OperatorProcess) =>
      what === 'kill' ? process.die() : this.#sicken(what as Sick)
    atMoments(
      site.simulation,
      troubles.map(([what, moment]) => [moment, befall(what)]),
    )
    const { onInstant } = site.simulation
    site.simulation.onInstant = (process, point) => {
      this.look(site.state.nowMs - startMs)
      onInstant(process, point)
    }
    const waits = new Map<string, string>()
    const emit = (said: EngineEvent) => {
      if (said.kind === 'task-said') {
        if (waits.get(said.target) === said.message) return
        waits.set(said.target, said.message)
      }
      const text = said.kind === 'step-started' ? `[${said.step.stepId}]` : eventText(said)
      const news = said.kind === 'task-said' ? `${said.target}: ${said.message}` : text
      if (news !== null) this.hear(`${duration(site.state.nowMs - startMs).padStart(12)}  ${news}`)
    }
    site.mistake = { context: (context, simulation) => this.alter({ ...context, emit }, simulation) }
    const exit = await site.exit(line)
    site.simulation.onInstant = () => undefined
    // The command has ended before their moment.
    for (const [what] of troubles) if (what !== 'kill' && !this.sick.includes(what as Sick)) this.#sicken(what as Sick)
    return { ...exit, tookMs: site.state.nowMs - startMs }
  }
}
