/** What a job does on one cluster. It begins at the journal and needs no database, so doing it twice does no harm. */
import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join, relative } from 'node:path'
import { visibleLines } from '../base/visible.ts'
import { type Cluster, exitCodes, isConnectionError, MigrateError, mask, type SavedPlan } from '../index.ts'
import type { FleetFile } from './file.ts'
import { type Action, type Cause, type Member, type Outcome, type Settings, trialStep } from './model.ts'

type Status = Awaited<ReturnType<Cluster['status']>>
type Run = Status['runs'][number]
type Finding = SavedPlan['blockers'][number]

/** A job, with the cluster as the fleet knew it when the job began. */
export interface Ticket {
  action: Action
  member: Member
  settings: Settings
}

/** What a job needs of its worker. */
export interface Site {
  /** The worker's own. */
  name: string
  cluster: Cluster
  planning: FleetFile['planning']
  /** The fleet is not running, the window has closed, or the worker ends. */
  mustRest(): boolean
  /** Whether a person has said that the process with this lock runs no longer. */
  isDead(lock: { host: string; pid: number }): boolean
  abort: AbortSignal
  onStep(stepId: string): void
}

/** May pass by itself, so DBOS tries the step again. */
export class NotYet extends Error {}

/** Texts may quote a node. These go to a database, a terminal and a page. */
export function storable(text: string): string {
  const safe = visibleLines(mask(text))
  return (safe.length > 2000 ? `${safe.slice(0, 2000)}...` : safe).toWellFormed()
}

export const held = (cause: Cause, reason: string): Outcome => ({ state: 'held', cause, reason: storable(reason) })

const findingText = ({ target, detail, fix, commands = [] }: Finding): string =>
  [
    `${target === undefined ? '' : `${target}: `}${detail}`,
    ...(fix === undefined ? [] : [`To do: ${fix}`]),
    ...commands.map(({ node, command }) => `On ${node}: ${command}`),
  ].join('. ')

const runOf = ({ runs }: Status, { plan }: Member): Run | undefined => runs.find(({ planId }) => planId === plan?.id)

function summaryOf(run: Run | undefined): Pick<Member, 'run'> {
  if (run === undefined) return { run: null }
  const { runId, checkpoints, stands, hasChanges, changedAt } = run
  return { run: { id: runId, checkpoint: checkpoints.at(-1) ?? null, stands: storable(stands), hasChanges, changedAt } }
}

function stateOf(run: Run | undefined): Member['state'] {
  if (run?.finished) return run.finished === 'done' ? 'moved' : 'rolled-back'
  if (!run?.hasChanges) return 'approved'
  return run.checkpoints.at(-1) === trialStep ? 'trial' : 'stopped'
}

/** Up to the first step that interrupts something, and once more after the trial. */
function restsOf(steps: SavedPlan['plan']['steps']): string[] {
  const first = steps.findIndex(({ outage, exposure }) => outage !== undefined || exposure !== undefined)
  const trial = steps.findIndex(({ stepId }) => stepId === trialStep)
  const commit = steps.find(({ kind }, at) => trial !== -1 && at > trial && kind === 'change')
  return steps
    .filter((step, at) => step.kind === 'change' && (first === -1 || at <= first || step === commit))
    .map(({ stepId }) => stepId)
}

async function plan({ member }: Ticket, { cluster, planning }: Site, status: Status): Promise<Outcome> {
  const run = runOf(status, member)
  if (run === undefined && member.run?.hasChanges) return noFolder(member, cluster)
  // A person may have ended the run by hand since.
  if (run?.finished === 'done' && run.changedAt !== member.run?.changedAt)
    return { state: 'moved', cause: null, reason: null }
  if (run?.hasChanges) return {}
  const other = status.runs.find(({ next, hasChanges }) => hasChanges && next.includes('resume'))
  if (other !== undefined) return otherRun(other)
  const { file, plan, blockers, outline: lines } = await cluster.plan(planning)
  const none = { plan: null, run: null }
  if (blockers.length > 0) return { ...none, ...held('blocked', blockers.map(findingText).join('\n')) }
  if (plan.steps.length === 0) return { ...none, state: 'moved', cause: null, reason: 'no change needed' }
  const summary = {
    id: plan.id,
    file: relative(cluster.describe().dir, file),
    changesDigest: plan.changesDigest,
    group: createHash('sha256').update(JSON.stringify(lines)).digest('hex').slice(0, 12),
    hasTrial: plan.steps.some(({ stepId }) => stepId === trialStep),
    rests: restsOf(plan.steps),
    warnings: [...new Set(plan.findings.filter(({ level }) => level !== 'fine').map(({ detail }) => storable(detail)))],
  }
  return { state: 'planned', cause: null, reason: null, run: null, plan: summary, outline: lines.map(storable) }
}

const otherRun = ({ runId }: Run): Outcome =>
  held('blocked', `run ${runId} was not started by the fleet. To see it, run on the worker: migrate status`)

const noFolder = ({ name, run }: Member, cluster: Cluster): Outcome =>
  held(
    'no-folder',
    `this worker lacks ${cluster.describe().dir}. Copy that folder from the worker that had it, then: migrate fleet resume ${name}${run?.hasChanges ? '' : '. If the cluster has no run, plan again: migrate fleet plan'}`,
  )

function driving(site: Site, { lock }: Status): Parameters<Cluster['rollback']>[0] {
  return {
    abort: site.abort,
    ...(lock !== null && site.isDead(lock) && { breakLock: lock.nonce }),
    onEvent: (event) => 'stepId' in event && site.onStep(String(event.stepId)),
  }
}

async function move({ action, member, settings }: Ticket, site: Site, status: Status, file: string): Promise<Outcome> {
  const { cluster, planning } = site
  const run = runOf(status, member)
  const isAtRest = !run?.hasChanges || run.changedAt === member.run?.changedAt
  const staysInTrial = action === 'move' && settings.trialMs > 0 && member.plan?.hasTrial === true
  if (run?.finished || (isAtRest && site.mustRest()) || (staysInTrial && stateOf(run) === 'trial'))
    return { state: stateOf(run) }
  // A plan never loads code by itself. A built-in runbook needs no name.
  const named = planning.runbook?.includes('/') ? { runbook: planning.runbook } : {}
  if (!run?.hasChanges && run?.direction !== 'rollback') {
    const differences = await cluster.drift(file, named)
    if (differences.length > 0) return held('drift', differences.join('\n'))
  }
  // The first step of a resume may be half done. If it interrupts something, the cluster must not be left in it.
  let first = isAtRest ? '' : undefined
  const options: Parameters<Cluster['resume']>[0] = {
    ...driving(site, status),
    ...(staysInTrial && run?.direction !== 'rollback' && !run?.checkpoints.includes(trialStep) && { until: trialStep }),
    confirm({ stepId }) {
      first ??= stepId
      return stepId !== first && site.mustRest() && member.plan?.rests.includes(stepId) ? 'stop' : 'go'
    },
  }
  await (run === undefined ? cluster.run(file, { ...options, ...named }) : cluster.resume(options))
  return { state: stateOf(runOf(await cluster.status(), member)) }
}

async function rollBack({ member }: Ticket, site: Site, status: Status): Promise<Outcome> {
  const run = runOf(status, member)
  if (run === undefined || (!run.hasChanges && run.direction === 'forward')) return { state: 'rolled-back' }
  const to = `before-${run.runId}`
  if (!run.next.includes('rollback') && !run.next.includes(`rollback --to ${to}`))
    return held(
      'blocked',
      `run ${run.runId} can't be undone as a whole. To see what you can do, run on the worker: migrate status`,
    )
  const { end } = await site.cluster.rollback({ ...driving(site, status), to })
  return end === 'rolled-back' ? { state: end } : held('blocked', 'its rollback was interrupted')
}

async function verify({ member }: Ticket, { cluster }: Site, status: Status): Promise<Outcome> {
  const state = stateOf(runOf(status, member))
  if (state !== member.state) return { state }
  const { blockers } = await cluster.verify()
  if (blockers.length === 0) return { state }
  throw new MigrateError(blockers.map(findingText).join('\n'), exitCodes.worse)
}

async function act(ticket: Ticket, site: Site, status: Status): Promise<Outcome> {
  const { action, member } = ticket
  if (action === 'plan') return await plan(ticket, site, status)
  const run = runOf(status, member)
  const file = join(site.cluster.describe().dir, member.plan?.file ?? '')
  if (run === undefined && (member.run !== null || !existsSync(file))) return noFolder(member, site.cluster)
  // `resume` takes the newest run.
  const [newest] = status.runs
  if (run !== undefined && newest !== undefined && newest !== run && !run.finished) return otherRun(newest)
  if (action === 'verify') return await verify(ticket, site, status)
  if (action !== 'rollback') return await move(ticket, site, status, file)
  const later = status.runs.slice(0, run === undefined ? 0 : status.runs.indexOf(run)).find((one) => one.hasChanges)
  return later === undefined ? await rollBack(ticket, site, status) : otherRun(later)
}

/** Where nothing was changed, nobody needs to wait long. */
const triesWithoutChanges = 3

/** A guard also fires when the line drops. Twice in one step on one node, it is the step that cuts the node off. */
function cutsNodeOff(run: Run | undefined, failedStep: string | undefined): boolean {
  const nodes = (run?.notes ?? []).flatMap(({ stepId, key }) =>
    stepId === failedStep ? (/^guard (\S+) /.exec(key)?.[1] ?? []) : [],
  )
  return new Set(nodes).size < nodes.length
}

async function afterError(error: unknown, ticket: Ticket, { cluster }: Site, tries: Tries): Promise<Outcome> {
  const { action, member } = ticket
  const { exitCode = exitCodes.failed, code, fix, context = {} } = error instanceof MigrateError ? error : {}
  // The fleet has its own commands to go on with a run.
  const text = [Object(error).message, fix].filter(Boolean).join('\nTo do: ')
  // A line that is down says nothing against the plan that the cluster has, or its approval.
  if (action === 'plan')
    return isConnectionError(error) ? held('unreachable', text) : { plan: null, run: null, ...held('blocked', text) }
  const run = runOf(await cluster.status(), member)
  const hasChanges = run?.hasChanges === true
  if (exitCode === exitCodes.input) return held(hasChanges ? 'failed' : 'blocked', text)
  const silent = await cluster.unreachable()
  const isLocked = code === 'locked' || code === 'lock-left'
  const isCutOff = silent.length > 0 || (isConnectionError(error) && !cutsNodeOff(run, context.step))
  const mayWait = hasChanges ? isCutOff || isLocked : (isCutOff || isLocked) && tries.made < triesWithoutChanges
  const mayRecover = exitCode === exitCodes.worse && action !== 'rollback' && tries.made < triesWithoutChanges
  if (tries.made < tries.most && (mayWait || mayRecover)) throw new NotYet(storable(text))
  if (isLocked) return held('locked', text)
  if (exitCode === exitCodes.worse && action === 'rollback') return held('worse', text)
  if (!hasChanges) return held(isCutOff ? 'unreachable' : exitCode === exitCodes.blocked ? 'blocked' : 'failed', text)
  if (silent.length > 0) return held('lost-node', `no answer from ${silent.join(', ')}. ${text}`)
  return held(exitCode === exitCodes.worse ? 'worse' : 'failed', text)
}

interface Tries {
  made: number
  most: number
}

/** @throws NotYet, unless this is the last try */
export async function work(ticket: Ticket, site: Site, tries: Tries): Promise<Outcome> {
  const status = await site.cluster.status()
  const outcome = await act(ticket, site, status).catch((error: unknown) => afterError(error, ticket, site, tries))
  const { action, member } = ticket
  const run = runOf(await site.cluster.status(), member)
  if (run !== undefined) return { ...summaryOf(run), ...outcome }
  // The database learns of a run only when its job ends, so not of one whose worker was lost in it.
  const isInherited = action === 'move' && member.worker !== site.name && outcome.state === 'held'
  const warning = `this cluster may be half moved: the worker ${member.worker} was moving it, and this worker does not have that run's folder`
  return isInherited ? { ...outcome, reason: `${warning}\n${outcome.reason}` } : outcome
}
