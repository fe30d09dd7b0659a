/** One seed: a part of the run and then `verify`, while the plan, the owner, the line and the pods all change something. */
import { exitCodes } from '../../../src/base/errors.ts'
import { reconcile } from '../cluster/evolve.ts'
import { namespaced, pod } from '../cluster/make.ts'
import { gateway, lanMachine } from '../cluster/reach.ts'
import { frontPort } from '../cluster/service-lb.ts'
import { deletePod, endPod } from '../cluster/workloads.ts'
import type { Site } from '../owner/site.ts'
import { type Alter, unaltered } from '../play.ts'
import { between, nextRandom, oneOf, type RandomState } from '../random.ts'
import { moved, newAddress, shopOnFlannel } from './shop.ts'
import { brokenIn, dnsAddress, type Meant, nodePort } from './truth.ts'

/** The cluster before each part of the run, and the checkpoint at its end. */
export async function prepareParts(): Promise<{ site: Site; until: string }[]> {
  const site = shopOnFlannel()
  const { steps } = (await site.plan()).plan
  // A part must end with a verdict. A stage that was applied with an earlier one changes nothing, and has none.
  const stages = steps.flatMap(({ stepId, phaseId, title }) =>
    stepId === phaseId && title.startsWith('Verify: ') ? stepId : [],
  )
  const [beforeSwitch] = steps.slice(steps.findIndex(({ stepId }) => stepId === 'switch') - 1)
  await site.type(`run --until ${beforeSwitch.stepId}`)
  const parts = []
  for (const until of ['trial', ...stages]) {
    parts.push({ site: site.fork(), until })
    const error = until === 'move' ? await moved(site).then(() => null) : await site.type(`resume --until ${until}`)
    if (error !== null) throw new Error(error)
  }
  return parts
}

function drawCuts({ state }: Site, dice: RandomState) {
  const nodes = Object.values(state.nodes)
  const one = oneOf(dice, nodes)
  const other = oneOf(
    dice,
    nodes.filter((node) => node !== one),
  )
  const pods = `pods of ${one.name}`
  return oneOf(dice, [
    [{ from: pods, to: gateway }],
    [{ from: pods, to: dnsAddress }],
    [{ from: pods, to: `pods of ${other.name}` }],
    nodes.map(({ name }) => ({ from: `pods of ${name}`, to: lanMachine.address })),
    [{ from: 'outside', to: `${one.address}:${nodePort}` }],
    [{ from: 'outside', to: `${one.address}:${frontPort}` }],
    [{ from: 'outside', to: newAddress }],
  ])
}

const ownersChanges: Record<string, (site: Site, meant: Meant) => void> = {
  'switches the machine off': ({ state }) => Object.assign(state.lan, { isMachineOn: false }),
  'accepts the loss of the flow'(site, meant) {
    site.inventory = { ...site.inventory, accept: [...site.inventory.accept, 'other/client -> 10.77.0.0/24:8080/tcp'] }
    site.runs[0].of = { ...site.runs[0].of, inventory: site.inventory }
    meant.acceptsFlow = true
  },
  'cages the client'({ state }, meant) {
    const spec = { podSelector: { matchLabels: { app: 'client' } }, policyTypes: ['Ingress', 'Egress'], ingress: [] }
    state.objects['NetworkPolicy other/cage'] = namespaced(
      'networking.k8s.io/v1',
      'NetworkPolicy',
      'other',
      'cage',
      spec,
    )
    meant.cagesClient = true
  },
  'scales web to 0'({ state }) {
    for (const one of state.pods.filter(({ labels }) => labels.app === 'web')) endPod(state, one)
  },
}

/** A pod is replaced on some node, or one of a new application starts. */
function churn({ state }: Site, dice: RandomState): void {
  const app = oneOf(dice, ['client', 'db', 'new'])
  const old = state.pods.find(({ labels, deleted }) => labels.app === app && !deleted)
  if (app !== 'new' && old) deletePod(state, old, false)
  else state.pods.push(pod('other', `${app}-${++state.lastId}`, oneOf(dice, Object.keys(state.nodes)), { app: 'new' }))
  reconcile(state)
}

export interface Played {
  drawn: string[]
  wasBroken: boolean
  /** Empty: the verdicts were right. */
  wrong: string[]
}

/** @param alter a mistake that a test plants */
export async function playSeed(parts, seed: number, alter: Alter = unaltered): Promise<Played> {
  const dice = { random: seed }
  const happens = (share: number) => nextRandom(dice) < share
  const { site: start, until } = oneOf(dice, parts)
  const site: Site = start.fork()
  const { state, simulation } = site
  state.random = seed
  const [meant, played]: [Meant, Played] = [{}, { drawn: [`until ${until}`], wasBroken: false, wrong: [] }]
  // A handshake between two nodes passes their uplinks four times, and each time 2 % are lost.
  if (happens(0.6)) state.lan.lostShare = 0.08
  if (happens(0.5)) state.lan.cuts = drawCuts(site, dice)
  for (const [name, change] of Object.entries(ownersChanges)) {
    if (!happens(0.15)) continue
    change(site, meant)
    played.drawn.push(`the owner ${name}`)
  }
  played.drawn.push(JSON.stringify(state.lan))
  reconcile(state)

  const hasChurn = happens(0.6)
  let [lookedMs, wholeMs, churnMs, checkMs] = [0, 0, state.nowMs, state.nowMs]
  // While the client's pod is being replaced, its broken path is not seen. It is broken all the same.
  const hasClient = () => state.pods.some(({ labels, ready, deleted }) => labels.app === 'client' && ready && !deleted)
  let whileClientRan: RegExp[] = []
  simulation.onInstant = () => {
    if (hasChurn && state.nowMs >= churnMs) {
      churn(site, dice)
      churnMs = state.nowMs + between(dice, 2_000, 60_000)
    }
    if (state.nowMs - lookedMs < 250) return
    lookedMs = state.nowMs
    const broken = brokenIn(state, meant)
    if (broken.length === 0) wholeMs = state.nowMs
    if (hasClient()) whileClientRan = broken
  }
  const emit = (event) => {
    if (event.kind === 'gate-waiting' || event.kind === 'step-started') checkMs = state.nowMs
  }
  site.mistake = { context: (context) => alter({ ...context, emit }, simulation) }

  function compare(what: string, alarm: string | null): void {
    const broken = brokenIn(state, meant)
    // A break that began during the last check may be missed by it.
    const isMissed = alarm === null && broken.length > 0 && wholeMs < checkMs
    played.wasBroken ||= broken.length > 0
    if (isMissed) played.wrong.push(`${what} missed ${broken}`)
    const real = hasClient() ? broken : [...broken, ...whileClientRan]
    if (alarm !== null && !real.some((text) => text.test(alarm))) played.wrong.push(`${what} falsely said: ${alarm}`)
  }

  const { code, error } = await site.exit(`resume --until ${until}`)
  compare('the run', code === exitCodes.stopped ? null : error)
  await simulation.idle(30_000)
  ;[checkMs, churnMs] = [state.nowMs, state.nowMs + between(dice, 0, 2_000)]
  await site.type('verify')
  const blockers = site.verified.filter(({ level }) => level === 'blocks')
  compare('verify', blockers.map(({ detail }) => detail).join('\n') || null)
  return played
}
