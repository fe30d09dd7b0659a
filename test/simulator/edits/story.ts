/** A run is stopped and resumed while its owner edits the cluster. Then the owner rolls back, and says yes. */
import { cached } from '../../../src/base/cached.ts'
import { reconcile } from '../cluster/evolve.ts'
import type { OperatorProcess } from '../operator/process.ts'
import { deployed, rest } from '../owner/deeds.ts'
import type { Site } from '../owner/site.ts'
import { between, oneOf } from '../random.ts'
import { carriersOf, newPodFaults, runningPodFaults } from '../sick/new-pods.ts'
import { sicken } from '../sick/sicknesses.ts'
import { flannelSite } from '../sick/sites.ts'
import { byAddress, type EditName, edits } from './edits.ts'

/** Between a rule's look at the cluster and the change, nobody can see an edit. */
export const blindMs = 2_000

/** @param start such as `3 trial`: the servers, and the checkpoint at which the run rests. `stages` has a values file too */
export const siteAt = cached(async (start: string): Promise<Site> => {
  const [servers, checkpoint] = start.split(' ')
  const site = flannelSite(Number(servers), start.endsWith('stages'))
  site.state.objects['NetworkPolicy shop/by-address'] = byAddress
  for (const node of Object.values(site.state.nodes))
    if (node.role === 'server') node.manifest = { isEdited: false, isSkipped: false }
  const refusal = await site.type(`run --until ${checkpoint}`)
  if (refusal !== null) throw new Error(refusal)
  await rest(site)
  site.simulation.trace = []
  return site
})

/** Those of a resume that nothing disturbs. */
const instantsFrom = cached(async (start: string): Promise<number> => {
  const site = (await siteAt(start)).fork()
  const before = site.simulation.instants
  await site.type('resume')
  return site.simulation.instants - before
})

export class Story {
  readonly site: Site
  readonly told: string[] = []
  readonly faults: string[] = []
  #watched: { name: string; atMs: number; isHarmed: () => boolean }[] = []

  constructor(site: Site) {
    this.site = site.fork()
  }

  edit(name: EditName, node = 's1'): void {
    const { state } = this.site
    const isHarmed = edits[name](this.site, state.nodes[node])
    if (isHarmed) this.#watched.push({ name, atMs: state.nowMs, isHarmed })
    for (const one of Object.values(state.nodes)) one.kubeRouter.dirty = true
    reconcile(state)
    this.#tell(`the owner ${name} (${node})`)
  }

  /** @param onInstant gets the number of the command's instant */
  async type(
    line: string,
    onInstant: (at: number, process: OperatorProcess, point?: string) => void = () => undefined,
  ) {
    const { simulation } = this.site
    let at = 0
    simulation.onInstant = (process, point) => {
      this.#judge()
      onInstant(at++, process, point)
    }
    const end = await this.site.exit(line)
    simulation.trace = []
    this.#tell(`migrate ${line}: ${end.code} ${end.error ?? ''}`)
    // A command that was on its way still arrives.
    await simulation.idle(100)
    this.#judge()
    return end
  }

  async rollBackWithYes(): Promise<void> {
    const { site } = this
    this.#watched = []
    site.operator = { confirm: async () => 'go', drift: async () => 'accept', goOnWithout: async () => true }
    const { code } = await this.type('rollback')
    await rest(site)
    const nodes = site.inventory.nodes.map(({ name }) => site.state.nodes[name])
    const onCilium = nodes.filter((node) => !node.runs.flannel || carriersOf(node).includes('cilium'))
    this.faults.push(
      ...(code === 0 ? [] : [`the rollback ended with ${code}`]),
      ...(deployed(site.state) ? ['Cilium is still installed'] : []),
      ...onCilium.map(({ name }) => `${name} is not on flannel`),
      ...runningPodFaults(site.state, nodes),
      ...Object.values(
        newPodFaults(
          site.state,
          nodes.map(({ name }) => name),
        ),
      ),
    )
  }

  #judge(): void {
    for (const one of this.#watched.filter(({ isHarmed }) => isHarmed())) {
      const afterMs = this.site.state.nowMs - one.atMs
      this.#tell(`${afterMs > blindMs ? 'harm' : 'too late to see'}, after ${afterMs} ms: the owner ${one.name}`)
      if (afterMs > blindMs) this.faults.push(`the run has ignored that the owner ${one.name}`)
      this.#watched = this.#watched.filter((other) => other !== one)
    }
  }

  #tell(text: string): void {
    this.told.push(`${new Date(this.site.state.nowMs).toISOString().slice(11, 23)} ${text.replaceAll('\n', '\n    ')}`)
  }
}

const starts = ['1 backup', '3 backup', '1 proved', '3 proved', '1 trial', '3 trial', '3 trial', '1 trial stages']
const ofRelease: EditName[] = ['sets a Helm value', 'upgrades Cilium', 'gives Flux a HelmRelease']

export async function storyOf(seed: number): Promise<Story> {
  const random = { random: seed * 7_919 }
  const start = oneOf(random, starts)
  const story = new Story(await siteAt(start))
  const { site, told } = story
  told.push(`from ${start}`)
  const instants = await instantsFrom(start)
  const [stopAt, isKilled] = [between(random, 0, instants), between(random, 0, 2) > 0]
  const first = oneOf(random, Object.keys(edits))
  // Each of those that change the release would look like the run's harm to the other.
  const others = Object.keys(edits).filter(
    (one) => one !== first && !(ofRelease.includes(first) && ofRelease.includes(one)),
  )
  const planned = [first, ...(between(random, 0, 2) === 0 ? [oneOf(random, others)] : [])].map((name) => ({
    name,
    node: oneOf(random, Object.keys(site.state.nodes)),
    at: oneOf(random, ['pause', between(random, 0, instants)]),
  }))
  const editAt = (now: number | 'pause') => {
    for (const { name, node } of planned.filter(({ at }) => at === now)) story.edit(name, node)
  }

  const { code } = await story.type('resume', (at, process) => {
    if (at <= stopAt) editAt(at)
    if (at === stopAt) isKilled ? process.die() : process.stop.abort()
  })
  await site.simulation.idle(oneOf(random, [1_000, 30_000, 600_000]))
  editAt('pause')
  await site.simulation.idle(oneOf(random, [blindMs, 30_000]))
  if (code !== 0) await story.type('resume', (at) => editAt(stopAt + 1 + at))
  if (between(random, 0, 2) === 0) {
    told.push("Cilium's agents crash")
    sicken(site.state, 'agent-crashes:all')
  }
  await rest(site)
  await story.rollBackWithYes()
  return story
}
