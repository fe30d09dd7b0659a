/**
 * The rollback of a move in place, and of stages. People roll back because something is broken, so it does not play the run
 * backwards: the pods go to flannel first, by SSH and K3s alone, and Cilium goes afterwards. Pure. It goes by the names of operations
 * and the ids of steps, which never change, so it holds for the runs of earlier releases too.
 */
import type { Plan, PlannedStep, Target } from '../../engine/model.ts'
import { firstLegs, type Leg } from '../../engine/way-back.ts'
import { firstFew } from '../steps/finding.ts'

/** How long the rollback waits for one thing before it goes on without it. Progress extends that, up to three times. */
export const patienceMs = 120_000

type Rule = Omit<Leg, 'stepId'>

/** The node needs it to get to flannel. */
const neededByNode: Rule = { whileDown: 'goes-on', ifStuck: 'holds-node' }
/** It only brings back what the rollback takes away again. */
const convenience: Rule = { whileDown: 'goes-on', ifStuck: 'passes' }
/** Nothing depends on it. */
const tidying: Rule = { whileDown: 'goes-on', ifStuck: 'stays' }
/** It needs every node, as a change of Cilium's values needs every agent. */
const onAllNodes: Rule = { whileDown: 'waits', ifStuck: 'stays' }

const rules: Readonly<Record<string, Rule>> = {
  'commit.way-back': convenience,
  'origin.gone': convenience,
  'handover.decision-gone': convenience,

  'handover.stood-down': neededByNode,
  'k3s.flags': neededByNode,
  'k3s.restart-way-back': neededByNode,
  'handover.committed': neededByNode,
  'handover.adopted': neededByNode,
  'cilium.way-back': neededByNode,
  'handover.standing-by': neededByNode,

  'kube.services-kept': tidying,
  'stage.portmap-way-back': tidying,
  'balancer.announced': tidying,
  'balancer.marked': tidying,
  'balancer.metallb-off': tidying,
  'balancer.pools': tidying,
  'cilium.stop-way-back': tidying,
  'cilium.admitted': tidying,
  'flows.watched': tidying,
  'sqlite.backup': tidying,
  'etcd.snapshot': tidying,
  'probe.measuring': onAllNodes,
  'kube.quiet': tidying,
}

/** They undo a stage while Cilium carries the pods, and only spare connections. Cilium's removal takes away the same. */
const ofRelease = ['cilium.values-set', 'cilium.nodes-reachable', 'stage.agents-way-back', 'stage.routes-add']
/** They belong between those, but Cilium's removal would leave what they take away. */
const besideRelease = ['stage.devices-freed', 'stage.routes-delete', 'stage.masquerade', 'cilium.sysctls-way-back']
/** Their undo only ends their guards. */
const onlyGuarded = ['netfilter.purged', 'flannel.absent', 'stage.agent-restarted']
/** The keeper needs none of the trial's values. They come back only if Cilium stays. */
const ofTrialValues = ['admission-ends', 'cilium-alone']
/** They can wait until flannel carries the pods. */
const afterSwitch = ['measure-commit', 'fresh-sqlite-backup', 'fresh-etcd-snapshot']
/** The first of these is where a rollback begins to take Cilium off the nodes. */
const takingOff = ['adopt', 'cilium-on-the-lifeboat', 'cilium-on-the-rest', 'canary', 'cilium-beside']

const names = (nodes: readonly Target[]): string => firstFew([...nodes])

const nodesLeftBehind = (nodes: readonly Target[]): string =>
  `${names(nodes)} can't go back to flannel now. Once the others have, its pods reach no other node, and new ones may not start there. It follows by itself when its K3s starts again; but a server that was down, or a node that was only cut off, when you repeat the rollback`

const stagesLeft = (): string =>
  "Cilium can't be given its former values. Without them, open connections from outside the cluster end, and Services may be down for some seconds at the switch"

const stagesStay = (): string =>
  "Cilium can't be given its former values, and keeps those of the stage. The rollback can still restore K3s' flags, and with them kube-proxy"

const addressesLeft = (): string => 'LoadBalancer addresses may be down until you repeat the rollback'

function ruleOf({ stepId, operation = '', undo }: PlannedStep): Rule {
  // Their undo begins again what the end of the run has stopped.
  if (stepId === 'measured') return { ...convenience, whileDown: 'waits' }
  if (stepId === 'unquiet' || onlyGuarded.includes(operation)) return convenience
  if (stepId === 'cilium-beside' || stepId === 'admission-ends') return tidying
  if (['decision', 'images', 'policies-corrected', 'origin-kept'].includes(stepId)) return { ifStuck: 'stays' }
  // Without flannel on one server, no node can get it.
  if (stepId === 'commit-servers-back') return { ...neededByNode, needsOne: true }
  // Each node has had its restart, and the others wait for this.
  if (stepId === 'commit') return { ...neededByNode, patienceMs: patienceMs / 2 }
  // The commit's restart brings the same flags.
  if (operation === 'k3s.restart-way-back' && !stepId.startsWith('commit-')) return tidying
  // A person's own step ends the rollback if it fails, because nothing says what depends on it.
  return undo !== undefined && 'how' in undo ? (rules[operation] ?? {}) : {}
}

/** Each needs the one before it. */
const chained = (legs: readonly Leg[]): Leg[] =>
  legs.map((leg, at) => (at === 0 ? leg : { ...leg, after: legs[at - 1]?.stepId ?? '' }))

const isAmong =
  (operations: readonly string[]) =>
  ({ operation = '' }: PlannedStep): boolean =>
    operations.includes(operation)
const isNamed =
  (ids: readonly string[]) =>
  ({ stepId }: PlannedStep): boolean =>
    ids.includes(stepId)
const isGentle = isAmong([...ofRelease, ...besideRelease])
const legOf = (step: PlannedStep): Leg => ({ stepId: step.stepId, ...ruleOf(step) })

/** In their own order. Once one that needs the release is stuck, the others that do are left out. */
function whileCiliumCarries(steps: readonly PlannedStep[], costs: () => string): Leg[] {
  const gentle = chained(steps.filter(isGentle).map(({ stepId }) => ({ stepId, ...onAllNodes, costs })))
  return steps.map((step) => {
    const leg = legOf(step)
    if (step.operation?.startsWith('balancer.')) return { ...leg, costs: addressesLeft }
    return gentle.find(({ stepId }) => stepId === step.stepId) ?? leg
  })
}

/** helm works meanwhile, and no node waits for it with programs whose agent is gone. */
function uninstallLast(steps: readonly PlannedStep[]): PlannedStep[] {
  const isUninstall = isNamed(['cilium-beside'])
  const others = steps.filter((step) => !isUninstall(step))
  const at = others.findLastIndex(isNamed(['canary', 'cilium-way-back', 'keeper']))
  return at === -1 ? [...steps] : others.toSpliced(at + 1, 0, ...steps.filter(isUninstall))
}

/** Cilium's operator and agents stop first. What takes them off the nodes waits for that, and not for helm. */
function removal(earlier: readonly PlannedStep[], later: readonly PlannedStep[]): Leg[] {
  const stop = earlier.find(isNamed(['cilium-stop-way-back']))
  const needsUninstall = isNamed(['decision', 'images', 'origin-kept'])
  const rest = uninstallLast(earlier.filter((step) => step !== stop))
  const at = Math.max(0, rest.findIndex(isNamed(takingOff)))
  const covered = later.filter(
    (step) => isAmong([...ofRelease, 'balancer.pools'])(step) || isNamed(ofTrialValues)(step),
  )
  return [
    ...rest.slice(0, at).map(legOf),
    ...(stop ? [legOf(stop)] : []),
    ...rest.slice(at).flatMap((step): Leg[] => {
      const after = needsUninstall(step) ? 'cilium-beside' : stop?.stepId
      const leg = { ...legOf(step), ...(after !== undefined && step.stepId !== 'measure' && { after }) }
      if (step.stepId !== 'cilium-beside') return [leg]
      return [leg, ...covered.map(({ stepId }) => ({ stepId, after: step.stepId, isCovered: true }) as const)]
    }),
  ]
}

/** A node may fill up after the first leg has looked at it, or between two rollbacks. */
const withRoom = (leg: Leg): Leg => (leg.ifStuck === 'holds-node' ? { ...leg, needsRoom: true } : leg)

function toFlannel(plan: Plan, steps: readonly PlannedStep[], removesCilium: boolean): Leg[] {
  const switchAt = plan.steps.findIndex(isNamed(['switch']))
  const later = steps.filter((step) => plan.steps.indexOf(step) > switchAt)
  const earlier = steps.filter((step) => plan.steps.indexOf(step) < switchAt)
  const switchBack = steps.filter(isNamed(['switch']))
  const hasSwitched = switchBack.length === 0
  const first = later.filter(isNamed(['commit-way-back']))
  const before = later.filter(
    (step) =>
      !isNamed(['commit-way-back', 'cilium-alone', ...afterSwitch])(step) &&
      // Once flannel carries the pods, these spare nothing. By the labels, another machine knows where the move stands.
      !(hasSwitched && (isGentle(step) || isNamed(['admission-ends'])(step))),
  )
  const again = later.filter(
    (step) => isAmong([...besideRelease, 'kube.services-kept'])(step) || isNamed(afterSwitch)(step),
  )
  const values = later.filter((step) => isAmong(ofRelease)(step) || isNamed(ofTrialValues)(step))
  const withCosts = (leg: Leg): Leg =>
    leg.ifStuck === 'holds-node' || leg.stepId === 'commit-way-back' ? { ...leg, costs: nodesLeftBehind } : leg
  // The first leg ends every guard.
  const guardsOnly = first.length > 0 ? before.filter(isAmong(onlyGuarded)) : []
  const pods = [
    ...first.map(legOf),
    ...guardsOnly.map(({ stepId }) => ({ stepId, isCovered: true }) as const),
    ...whileCiliumCarries(
      before.filter((step) => !guardsOnly.includes(step)),
      stagesLeft,
    ),
  ].map(withRoom)
  return [
    ...(hasSwitched ? pods : pods.map(withCosts)),
    ...switchBack.map(legOf),
    ...again.map((step) => ({ ...tidying, ...legOf(step) })),
    ...(removesCilium
      ? removal(earlier, later)
      : [...chained(values.map(({ stepId }) => ({ stepId, ...onAllNodes }))), ...earlier.map(legOf)]),
  ]
}

/**
 * @param undone the steps that the rollback undoes, the last one first
 * @param to the checkpoint that it keeps. null: none
 * @param pace how many times their usual length waits get on this cluster
 * @returns null: the run is undone in reverse order, and a failure ends that
 */
export function wayBackOf(
  plan: Plan,
  undone: readonly { stepId: string }[],
  to: string | null,
  pace = 1,
): readonly Leg[] | null {
  const at = (stepId: string | null) => plan.steps.findIndex((step) => step.stepId === stepId)
  const steps = undone.flatMap(({ stepId }) => plan.steps[at(stepId)] ?? [])
  const firstStage = plan.steps.findIndex(isAmong(['stage.agents-way-back']))
  const isOfStages = firstStage !== -1 && at('cilium-beside') <= at(to) && at('cilium-alone') <= at(to)
  const legs =
    at(to) < at('switch')
      ? toFlannel(plan, steps, at(to) < at('cilium-stop-way-back'))
      : isOfStages
        ? whileCiliumCarries(steps, stagesStay)
        : null
  return legs?.map((leg) => (leg.ifStuck ? { ...leg, patienceMs: pace * (leg.patienceMs ?? patienceMs) } : leg)) ?? null
}

/** The steps in the order in which a rollback comes to them, without those that Cilium's removal covers. */
export function inOrder<Step extends { stepId: string }>(
  plan: Plan,
  undone: readonly Step[],
  to: string | null,
): Step[] {
  const legs = firstLegs<Leg>(wayBackOf(plan, undone, to) ?? undone)
  return legs.flatMap(({ stepId }) => undone.find((step) => step.stepId === stepId) ?? [])
}
