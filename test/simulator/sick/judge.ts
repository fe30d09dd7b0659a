/** P4, P28 and P30: plays a case, and judges it by the simulator's own view. */
import { duration } from '../../../src/base/duration.ts'
import { exitCodes } from '../../../src/base/errors.ts'
import { originFile } from '../../../src/rollback/take-over/origin.ts'
import { apiServers, servers } from '../cluster/schedule.ts'
import { type ClusterState, isHeard, type NodeState } from '../cluster/state.ts'
import { deeds, rest } from '../owner/deeds.ts'
import { type Alter, runState, unaltered } from '../play.ts'
import { podsUndisturbed } from '../promises/pods-undisturbed.ts'
import { isLocking } from '../promises/promise.ts'
import { type Case, siteOf, wholeRollback } from './cases.ts'
import { disabling, full, History, lostAnswers, type Span, silencing } from './history.ts'
import { leftovers } from './leftovers.ts'
import { carriersOf, newPodFaults, runningPodFaults } from './new-pods.ts'
import { kindOf } from './sicknesses.ts'
import { anotherMachine, type Exit, Story } from './story.ts'

/** README.md says what each demands. */
export type Property =
  | 'quorum'
  | 'new pods'
  | 'on flannel'
  | 'one network'
  | 'given up'
  | 'left behind'
  | 'exit code'
  | 'exit 0'
  | 'in time'
  | 'follows'
  | 'nothing left'
  | "owner's change"
  | 'not stopped'
  | 'P18'

export interface Verdict {
  /** How each was first broken. */
  broken: Partial<Record<Property, string>>
  /** The events, and how each command ended. */
  told: string[]
  exits: Exit[]
  questions: string[]
}

/** By when a rollback has the pods on flannel. */
const inTimeMs = { bySwitch: 60_000, byRestarts: 300_000 }
/** Keepers follow the decision, and pods that were restarted get ready. */
const settleMs = 20_000
/** What began so shortly before a restart, or before the end of a command, came after the last chance to look. */
const unseenMs = { beforeRestart: 5_000, beforeExit: 10_000 }
/** A sickness that has ended so long before a command does is no excuse for it. */
const recoveryMs = 60_000
const tenMinutes = 'wait 600s'

const isOnFlannel = (node: NodeState): boolean =>
  !node.sandboxes.some(({ ready, network }) => ready && network === 'cilium')
const canSwitch = (node: NodeState): boolean => node.handover?.committed === false || isOnFlannel(node)
const lacksFlannel = ({ runs }: NodeState): boolean => runs?.flannel === false
/** Also of a node that is down. */
const belongsToCilium = (node: NodeState): boolean =>
  lacksFlannel(node) || node.handover?.committed === true || node.handover?.decision === 'cilium'
const hasNoRun = ({ error }: Exit): boolean => error?.startsWith('there is no such run') === true
const isOfLock = (line: string): boolean => /\/var\/lib\/cni-migrate( |\/lock)|"kind":"Lease"|^leases: /.test(line)
const warnsOfQuorum = (text: string): boolean => /quorum/i.test(text) && /\bAPI\b[^.]*\bdown\b/.test(text)
const isRecorded = ({ objects }: ClusterState): boolean =>
  Object(objects['ConfigMap kube-system/cni-migrate-handover']?.data).network === 'flannel'
const names = (nodes: readonly NodeState[]): string[] => nodes.map(({ name }) => name)

/** A command, and what was seen of the cluster before and in it. */
interface Command {
  exit: Exit
  span: Span
  /** Its last minute, which may begin before the command does. */
  ending: Span
  isWhole: boolean
  /** No node needed a restart of K3s for flannel. */
  isBySwitch: boolean
  startsBefore: ReadonlyMap<NodeState, number>
  /** When each node was last seen on Cilium. */
  onCiliumMs: ReadonlyMap<NodeState, number>
  /** At its end, the ConfigMap sends the nodes to flannel. */
  isRecorded: boolean
}

class Judge implements Verdict {
  readonly broken: Verdict['broken'] = {}
  readonly told: string[]
  readonly exits: Exit[] = []
  readonly #story: Story
  readonly #case: Case
  readonly #state: ClusterState
  readonly #history: History
  #lastEvent = ''
  #rollback: Command | null = null
  readonly #rollbacks: Exit[] = []
  /** The last command was a whole rollback that nobody killed, and the inventory is still the same. */
  #isRolledBack = false
  /** The last rollback has the healthy nodes on flannel, or should have. */
  #mustBeOnFlannel = false

  constructor(story: Story, one: Case) {
    this.#story = story
    this.#case = one
    this.#state = story.site.state
    this.#history = new History(this.#state, story.episodes)
    this.told = [`${one.cluster}, from ${one.from}${one.deed ? `, the owner ${one.deed}` : ''}`]
  }

  get questions(): string[] {
    return this.#story.questions.map(({ text }) => text)
  }

  get #nodes(): NodeState[] {
    return Object.values(this.#state.nodes)
  }

  #since(fromMs: number): Span {
    return [fromMs, this.#state.nowMs]
  }

  #require(property: Property, faults: readonly (string | false)[]): void {
    const found = faults.filter(Boolean).slice(0, 6)
    if (found.length === 0 || property in this.broken) return
    this.broken[property] = found.join('; ').slice(0, 900)
    this.told.push(`    BROKEN ${property}: ${this.broken[property]}`)
  }

  /** @param lifted what the nodes may have that is not about their network */
  #requirePods(property: Property, nodes: readonly NodeState[], lifted?: (node: NodeState) => void): void {
    const faults = Object.entries(newPodFaults(this.#state, names(nodes), lifted))
    this.#require(
      property,
      faults.map(([name, fault]) => `${name}: ${fault}`),
    )
  }

  #requireFlannel(property: Property, nodes: readonly NodeState[]): void {
    const onCilium = nodes.map((node) => !isOnFlannel(node) && `${node.name} is on Cilium`)
    this.#require(property, [...onCilium, ...runningPodFaults(this.#state, nodes)])
  }

  /** P30. Where that is Cilium, it still runs. */
  #requireOneNetwork(property: Property, nodes: readonly NodeState[]): void {
    const { release, withoutAgents, withoutOperator } = this.#state.cilium
    const onCilium = nodes.filter((node) => !isOnFlannel(node))
    const onFlannel = nodes.filter((node) => carriersOf(node).includes('flannel'))
    const isGone = release === null || withoutAgents || withoutOperator === true
    this.#require(property, [
      onCilium.length > 0 && onFlannel.length > 0 && `${names(onCilium)} on Cilium, ${names(onFlannel)} on flannel`,
      onCilium.length > 0 && isGone && `${names(onCilium)} on Cilium, which no longer runs`,
      ...runningPodFaults(this.#state, nodes),
    ])
  }

  async play(event: string): Promise<Exit | null> {
    const { simulation } = this.#story.site
    const [nodes, startMs, sentBefore] = [this.#nodes, this.#state.nowMs, simulation.trace.length]
    const onCiliumMs = new Map<NodeState, number>()
    const [line] = event.split(', ')
    const isWhole = line === wholeRollback(this.#case.cluster)
    const isToFlannel = isWhole || line === 'rollback --to before-switch'
    const before = {
      isWhole,
      isBySwitch: nodes.every(canSwitch),
      startsBefore: new Map(nodes.map((node) => [node, node.unit.starts])),
      onCiliumMs,
    }
    let command: Command | undefined
    this.#story.look = () => {
      for (const node of nodes) if (!isOnFlannel(node)) onCiliumMs.set(node, this.#state.nowMs)
    }
    this.#story.atExit = (exit) => {
      const ending = this.#since(this.#state.nowMs - recoveryMs)
      command = { ...before, exit, span: this.#since(startMs), ending, isRecorded: isRecorded(this.#state) }
      this.exits.push(exit)
      this.told.push(`    exit ${exit.code} after ${duration(exit.tookMs)} ${exit.error?.slice(0, 600) ?? ''}`)
      this.#judgeQuorum(command)
      if (isToFlannel && exit.code === exitCodes.done) this.#judgeSuccess(command)
    }
    this.told.push(event)
    this.#lastEvent = event
    const exit = await this.#story.play(event)
    if (event.startsWith('gone:')) this.#isRolledBack = false
    if (event === tenMinutes) this.#judgeNewPods()
    if (exit === null) return null
    this.#isRolledBack = command.isWhole && exit.code !== 'killed'
    this.#mustBeOnFlannel = false
    if (isToFlannel) {
      this.#rollback = command
      this.#rollbacks.push(exit)
    }
    if (exit.code === 'killed') return exit
    if (hasNoRun(exit) && nodes.every(isOnFlannel)) {
      this.#mustBeOnFlannel = true
      return exit
    }
    const isAway = this.#history.had([startMs, startMs + unseenMs.beforeRestart], ['operator-away'])
    if (this.#case.deed || (isAway && exit.code === exitCodes.failed) || (await this.#refusesWithoutApi(command))) {
      const sent = simulation.trace.slice(sentBefore).filter((one) => one.kind === 'sent' && !isLocking(one.what))
      if (this.#case.deed || exit.code === exitCodes.blocked)
        this.#require("owner's change", [
          exit.code !== exitCodes.blocked && 'no refusal',
          ...sent.map(({ what }) => what),
        ])
      return exit
    }
    if (isToFlannel) {
      await simulation.idle(settleMs)
      this.#judgeRollback(command)
    } else if (
      this.#history.during([startMs - recoveryMs, command.span[1]]).every(({ sick }) => sick === 'services-denied')
    )
      // Before the commit, a denial is a harm that the owner must accept.
      this.#require('not stopped', [exit.error?.includes('service-interrupted:') === false && `exit ${exit.code}`])
    return exit
  }

  /** Without the API, nobody can tell whether the owner has changed Cilium since the move. */
  async #refusesWithoutApi({ exit, span }: Command): Promise<boolean> {
    const states = await Promise.all(this.#story.site.runs.map(runState))
    const hasEnded = states.every(({ finished }) => finished !== null) && states.at(-1)?.finished === 'done'
    // A server that was healed needs some seconds to serve.
    const lackedApi = this.#history.lackedApi([span[0] - settleMs, span[1]])
    return exit.code === exitCodes.blocked && lackedApi && hasEnded
  }

  /** P4. Every plan says that the API goes away with the only server. */
  #judgeQuorum({ span: [startMs] }: Command): void {
    const all = servers(this.#state)
    const losses = all.length === 1 ? [] : (this.#state.quorumLosses ?? []).filter(({ atMs }) => atMs >= startMs)
    const faults = losses.map(({ node, atMs }) => {
      const answered = this.#story.questions.filter((one) => one.atMs >= startMs && one.atMs + one.waitedMs <= atMs)
      const lately: Span = [atMs - unseenMs.beforeRestart, atMs]
      const ofOthers = all.flatMap((other) => (other.name === node ? [] : this.#history.of(lately, silencing, other)))
      const isExcused =
        answered.some(({ text }) => warnsOfQuorum(text)) || ofOthers.some(({ fromMs }) => fromMs >= lately[0])
      return (
        !isExcused && `the restart of ${node} after ${duration(atMs - startMs)} ended the quorum, and nobody was asked`
      )
    })
    this.#require('quorum', faults)
  }

  /** P30: exit code 0 is true at the moment at which it is given. */
  #judgeSuccess({ span: [, endMs], isWhole }: Command): void {
    const lately = this.#since(endMs - unseenMs.beforeExit)
    const isUnseen = (node: NodeState) =>
      this.#history.of(lately, [...disabling, 'agent-crashes'], node).some(({ fromMs }) => fromMs >= lately[0])
    const nodes = this.#nodes.filter((node) => !isUnseen(node))
    this.#require(
      'exit 0',
      nodes.flatMap((node) => [
        (!isOnFlannel(node) || lacksFlannel(node)) && `${node.name} is not on flannel`,
        isWhole && !(node.nodeReady && isHeard(this.#state, node)) && `${node.name} is not Ready`,
      ]),
    )
    if (isWhole) this.#requirePods('exit 0', nodes, (node) => Object.assign(node, { diskFull: false, runFull: false }))
  }

  /** It has been told "no flannel" at each of its starts in this command, and only a server without SSH says so. */
  #isTurnedAway(agent: NodeState, { ending, startsBefore }: Command): boolean {
    const isOutOfReach = (server: NodeState) => lacksFlannel(server) && this.#history.had(ending, ['no-ssh'], server)
    const hasTried = agent.unit.starts - startsBefore.get(agent) >= 2
    return agent.role === 'agent' && lacksFlannel(agent) && hasTried && servers(this.#state).some(isOutOfReach)
  }

  /** docs/recovery.md: while a server is down and takes the API with it, a switch back lasts only until the API returns. */
  #isUnrecorded({ exit, ending, isRecorded, isBySwitch }: Command, healthy: readonly NodeState[]): boolean {
    const hasSwitched = isBySwitch || healthy.every((node) => !node.handover?.committed && !lacksFlannel(node))
    const isServerOut = servers(this.#state).some((node) => this.#history.had(ending, ['down', 'no-ssh'], node))
    return (
      exit.code === exitCodes.failed && hasSwitched && !isRecorded && isServerOut && this.#history.lackedWrites(ending)
    )
  }

  /** After a boot, pods start only with the API, with room, and on Cilium only with its agent. */
  #keepsPods(node: NodeState, span: Span): boolean {
    const history = this.#history
    if (!history.had(this.#since(0), ['down'], node)) return true
    const lacksAgent = node.agentCrashes && belongsToCilium(node)
    return !(history.lackedQuorum(span) || lacksAgent || history.had(span, full, node))
  }

  #judgeRollback(command: Command): void {
    const { exit, ending, isBySwitch } = command
    const history = this.#history
    const lately = this.#since(ending[0])
    const healthy = history.without(lately, disabling).filter((node) => this.#keepsPods(node, lately))
    const isUnrecorded = this.#isUnrecorded(command, healthy)
    const excuses = history.during(ending).filter(({ sick }) => !lostAnswers.includes(kindOf(sick)))
    this.#require('exit code', [
      exit.code !== exitCodes.done && exit.code !== exitCodes.stopped && !isUnrecorded && `exit ${exit.code}`,
    ])
    if (excuses.every(({ sick }) => sick === 'services-denied'))
      this.#require('not stopped', [exit.error !== null && `exit ${exit.code}`])
    // It may have been cut off in the middle of the switch, as by a kill. Then "new pods" judges what follows.
    if (history.had(ending, ['operator-away'])) return

    const turnedAway = healthy.filter((node) => this.#isTurnedAway(node, command))
    // A K3s that is only stopped can be started, if the rollback had the time and SSH for that.
    const canBeStarted =
      !history.had(ending, ['no-ssh']) && history.of(ending, ['k3s-stopped']).every(({ fromMs }) => fromMs < ending[0])
    const lacksServer = history.lackedServer(ending, canBeStarted ? ['down', 'k3s-fails', 'etcd-cut-off'] : silencing)
    // One that has booted after the others had flannel can't be helped by keeping them on Cilium.
    const nodes = healthy.filter((node) => !(turnedAway.includes(node) && carriersOf(node).length === 0))
    const isBarred = !isBySwitch && (lacksServer || turnedAway.some((node) => nodes.includes(node)))
    const isOverruled =
      isUnrecorded && (apiServers(this.#state).length > 0 || !history.lackedQuorum(this.#since(ending[1])))
    this.#requireOneNetwork('one network', nodes)
    this.#require(
      'given up',
      nodes.map(
        (node) => node.unschedulable && !history.lackedWrites(ending) && `${node.name} is healthy, and cordoned`,
      ),
    )
    if (!isBarred && !isOverruled) this.#requireFlannel('on flannel', nodes)
    this.#mustBeOnFlannel = !isUnrecorded && (!isBarred || (nodes.length > 0 && nodes.every(isOnFlannel)))
    this.#judgeTime(command, nodes.filter(isOnFlannel))
    if (!isBySwitch && nodes.length > 0 && nodes.every(isOnFlannel)) this.#judgeLeftBehind(command)
  }

  /** The time counts from when nothing stood in the node's way, and not while a question waits. */
  #judgeTime({ span, isBySwitch, onCiliumMs }: Command, nodes: readonly NodeState[]): void {
    const history = this.#history
    const limitMs = inTimeMs[isBySwitch ? 'bySwitch' : 'byRestarts']
    const ended = history.during(span).filter(({ toMs }) => toMs <= span[1])
    const late = nodes.map((node) => {
      const untilMs = onCiliumMs.get(node) ?? span[0]
      const obstacles = ended.filter(({ sick, toMs }) => {
        const last: Span = [toMs - 1, toMs - 1]
        if (toMs > untilMs || kindOf(sick) === 'k3s-stopped') return false
        const misleads = !isBySwitch && /^no-ssh:s/.test(sick)
        return sick === 'operator-away' || misleads || history.had(last, disabling, node) || history.lackedServer(last)
      })
      const fromMs = Math.max(span[0], ...obstacles.map(({ toMs }) => toMs))
      const waits = this.#story.questions.map(
        ({ atMs, waitedMs }) => Math.min(atMs + waitedMs, untilMs) - Math.max(atMs, fromMs),
      )
      const tookMs = waits.reduce((leftMs, waitMs) => leftMs - Math.max(0, waitMs), untilMs - fromMs)
      return tookMs > limitMs && `${node.name} took ${duration(tookMs)}`
    })
    this.#require('in time', late)
  }

  /** A node that was sick all the time, and will come back without a network, gets no new pod and keeps no CoreDNS. */
  #judgeLeftBehind({ span, ending }: Command): void {
    if (this.#history.lackedWrites(this.#since(ending[0]))) return
    const wasAlwaysSick = (node: NodeState) =>
      this.#history.of(span, disabling, node).some(({ fromMs, toMs }) => fromMs <= span[0] && toMs > this.#state.nowMs)
    const behind = this.#nodes.filter((node) => lacksFlannel(node) && wasAlwaysSick(node))
    const dns = this.#state.pods.filter(({ labels, deleted }) => labels['k8s-app'] === 'kube-dns' && !deleted)
    this.#require(
      'left behind',
      behind.flatMap(({ name, unschedulable }) => [
        !unschedulable && `${name} is not cordoned`,
        dns.some(({ node }) => node === name) && `${name} keeps CoreDNS`,
      ]),
    )
  }

  /** The nodes that the last rollback may have gone on without. */
  get #behind(): NodeState[] {
    if (this.#rollback === null || this.#rollback.exit.code === exitCodes.done) return []
    const { exit, span, ending } = this.#rollback
    const time = exit.code === 'killed' || this.#history.lackedWrites(ending) ? span : ending
    return this.#nodes.filter((node) => this.#history.had(time, disabling, node))
  }

  /** It has dialled a server that missed the rollback, when no command could look any more or could help. */
  #isMisled(node: NodeState): boolean {
    if (this.#rollback === null || node.role !== 'agent' || !lacksFlannel(node)) return false
    const hasStartedSince = node.unit.sinceMs > this.#rollback.ending[0] && carriersOf(node).length === 0
    const isLate = hasStartedSince || this.#behind.includes(node)
    return isLate && servers(this.#state).some((server) => lacksFlannel(server) && this.#behind.includes(server))
  }

  /** @param tolerated sicknesses with which a node still counts */
  #well(...tolerated: string[]): NodeState[] {
    const kinds = [...disabling, ...full, 'agent-crashes'].filter((kind) => !tolerated.includes(kind))
    return this.#history.without(this.#since(this.#state.nowMs - recoveryMs), kinds)
  }

  #judgeNewPods(...tolerated: string[]): void {
    if (this.#history.lackedQuorum(this.#since(this.#state.nowMs - recoveryMs))) return
    const behind = this.#behind
    const nodes = this.#well(...tolerated).filter((node) => !behind.includes(node) && !this.#isMisled(node))
    this.#requirePods('new pods', nodes)
  }

  /** Heals all. The nodes that need no second rollback then work without one. */
  async #judgeReturn(): Promise<void> {
    const history = this.#history
    const { ending, isRecorded } = this.#rollback
    const behind = this.#behind
    const isUntold = !isRecorded && history.lackedWrites(ending)
    const needsRollback = (node: NodeState): boolean => {
      const had = (...kinds: string[]) => history.had(this.#since(ending[0]), kinds, node)
      // Only SSH can change a server's own flags, and only a start of K3s reads them.
      const hasOwnFlags = Object.values(node.files).some(({ text = '' }) => /flannel-backend\W+none/.test(text))
      if (hasOwnFlags && had('down', 'no-ssh')) return true
      return (lacksFlannel(node) && had('no-ssh', 'etcd-cut-off')) || (isUntold && belongsToCilium(node))
    }
    const staying = behind.filter((node) => (this.#mustBeOnFlannel || isOnFlannel(node)) && needsRollback(node))
    await this.play('heal')
    await this.play('wait 120s')
    const nodes = this.#nodes.filter((node) => !staying.includes(node) && !this.#isMisled(node))
    if (this.#mustBeOnFlannel) this.#requireFlannel('follows', nodes)
    else this.#requireOneNetwork('follows', nodes)
    this.#requirePods(
      'follows',
      nodes.filter((node) => !(node.unschedulable && behind.includes(node))),
    )
  }

  /** A whole rollback while all is still sick, and another after the healing if that one has not finished. */
  async end(): Promise<void> {
    const { simulation } = this.#story.site
    const whole = wholeRollback(this.#case.cluster)
    if (!this.#isRolledBack) await this.play(whole)
    let { exit, ending } = this.#rollback
    if (this.#lastEvent !== tenMinutes) await this.play(tenMinutes)
    // Cilium's operator has tainted a node whose agent crashes, and only a write ends that.
    if (this.#mustBeOnFlannel && !this.#history.lackedWrites(ending)) this.#judgeNewPods('agent-crashes')
    if (this.#history.during(this.#since(ending[0])).length > 0) await this.#judgeReturn()
    for (const event of this.#case.afterHealing ?? []) await this.play(event)
    // Only what a server keeps lets another machine restore every node.
    const isKept = servers(this.#state).some(({ files }) => originFile in files)
    if (this.#case.isTakenOver && exit.code === exitCodes.stopped && isKept) await this.play(anotherMachine)
    if (exit.code !== exitCodes.done) exit = await this.play(whole)
    await simulation.idle(60_000)
    // A run that has changed nothing is not rolled back, and the next one takes its locks.
    const isNoRun = this.#rollbacks.every(({ code }) => code !== exitCodes.stopped) && hasNoRun(exit)
    const lines = leftovers(simulation).filter((line) => !(isNoRun && isOfLock(line)))
    this.#require('nothing left', [
      exit.code !== exitCodes.done && !isNoRun && `exit ${exit.code}`,
      ...lines.map((line) => line.slice(0, 150)),
    ])
    this.#requirePods('nothing left', this.#nodes)
  }

  requireUndisturbed(): void {
    const { simulation } = this.#story.site
    this.#require('P18', podsUndisturbed.broken({ trace: simulation.trace, simulation }))
  }
}

/** @param hear gets each line that `migrate` says */
export async function playCase(one: Case, alter: Alter = unaltered, hear?: Story['hear']): Promise<Verdict> {
  const site = await siteOf(one)
  const story = Object.assign(new Story(site), { alter, hear, isAsked: !one.deed })
  const judge = new Judge(story, one)
  if (one.deed) {
    await deeds[one.deed](site)
    await rest(site)
  }
  const sickens = /-(crashes|stopped|fails|full|denied|ssh|off|lost|unanswered|hangs?|member|away)\b|(down|gone):/
  const isWell = !one.deed && ![...one.events, ...(one.afterHealing ?? [])].some((event) => sickens.test(event))
  if (isWell) site.simulation.watch()
  for (const event of one.events) await judge.play(event)
  if (one.deed) await judge.play(tenMinutes)
  else await judge.end()
  if (isWell) judge.requireUndisturbed()
  const { broken, told, exits, questions } = judge
  return { broken, told, exits, questions }
}
