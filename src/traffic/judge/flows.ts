/** What the nodes saw of the recorded flows on Cilium, as the judge's paths. Pure. */
import { z } from 'zod'
import { duration } from '../../base/duration.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { type Edit, type Result, type Should, verdictOf } from './verdict.ts'

export const judgedFlowSchema = z.object({
  name: z.string(),
  client: z.string(),
  server: z.string(),
  /**
   * `dropped`: by Cilium, by a node's rule, or on the way to a server that runs.
   * `just-dropped`: too recently to tell it from a pod that starts. `partly-dropped`: other connections of it are answered,
   * or the drops may be a stranger's.
   * `new-drop`: dropped, and neither the recording nor kube-router's reading of the policies shows that it worked before.
   * `unanswered`: it is not known whose fault that is. `not-seen`: not since the run's last change.
   */
  state: z.enum(['dropped', 'just-dropped', 'partly-dropped', 'unanswered', 'new-drop', 'not-seen', 'works']),
  /** With `partly-dropped`: the drops are its own and go on, and no pod that starts explains them. */
  isLasting: z.literal(true).exactOptional(),
  accepted: z.boolean(),
  /** Which change of the owner's policies explains its drops. Absent: none. */
  intended: z.string().exactOptional(),
  /** When it was last seen on flannel, answered on Cilium, and dropped. */
  beforeMs: z.number().nullable(),
  answeredMs: z.number().nullable(),
  droppedMs: z.number().nullable(),
  reason: z.string().nullable(),
  /** What repairs it, if that is known. */
  remedy: z.string().nullable(),
  /** Pods at its ends that have restarted or stopped being ready since the switch. */
  unwell: z.array(z.string()),
})
export type JudgedFlow = z.infer<typeof judgedFlowSchema>

export const judgedFlowsSchema = z.object({
  fromMs: z.number(),
  untilMs: z.number(),
  /** When the run last changed something. Only later answers show that a flow works. Absent: `fromMs`. */
  changedMs: z.number().exactOptional(),
  /** The worst first. */
  flows: z.array(judgedFlowSchema),
  /** What is missing, and why. */
  leftOut: z.array(z.string()),
  /** Nodes on which a `new-drop` may be missing. Absent: none. */
  crowded: z.array(z.string()).exactOptional(),
  /** In a take-over. A new drop may then be of a flow that worked. */
  lacksRecording: z.literal(true).exactOptional(),
})
export type JudgedFlows = z.infer<typeof judgedFlowsSchema>

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Only just after a check has read `traffic`, and never saved. */
    judgedFlows?: JudgedFlows
  }
}

/** The states as the judge's paths: what each should do, what it does, and why that may prove nothing. */
const asPath: Record<JudgedFlow['state'], [Should, Result, Edit | null]> = {
  works: ['answer', 'answers', null],
  'not-seen': ['answer', 'untried', null],
  dropped: ['answer', 'silent', null],
  'just-dropped': ['answer', 'silent', { reason: 'unsettled' }],
  'partly-dropped': ['answer', 'silent', { reason: 'unsettled' }],
  unanswered: ['answer', 'silent', { reason: 'server-down' }],
  'new-drop': ['unknown', 'silent', null],
}

export function verdictOfFlow({ state, accepted, intended }: JudgedFlow) {
  const [should, result, doubt] = asPath[state]
  const edit: Edit | null = accepted || intended !== undefined ? { reason: 'owner' } : doubt
  return { should, result, edit, verdict: verdictOf(should, result, edit) }
}

export const isDropped = (flow: JudgedFlow): boolean => verdictOfFlow(flow).verdict === 'broken'

/** `41 of 57 recorded flows were seen working on Cilium in 2 h; 14 not seen yet, 2 dropped` */
export function flowCounts({ flows, fromMs, untilMs, changedMs = fromMs }: JudgedFlows): string {
  const known = flows.filter(({ beforeMs }) => beforeMs !== null)
  if (known.length === 0) return 'No traffic of your applications was recorded on flannel, so none can be compared'
  const count = (state: JudgedFlow['state']) => known.filter((flow) => flow.state === state).length
  const [works, unseen, unanswered] = [count('works'), count('not-seen'), count('unanswered')]
  const time =
    changedMs > fromMs
      ? `the ${duration(Math.max(1000, untilMs - changedMs))} since the run's last change`
      : duration(untilMs - fromMs)
  const lost = `${known.length - works - unseen - unanswered} dropped${unanswered > 0 ? `, ${unanswered} unanswered` : ''}`
  return `${works} of ${known.length} recorded flows were seen working on Cilium in ${time}; ${unseen} not seen yet, ${lost}`
}

export const isFailing = ({ state }: JudgedFlow): boolean => state !== 'works' && state !== 'not-seen'

export function dropText({ name, state, reason, droppedMs, unwell }: JudgedFlow, nowMs: number): string {
  const dropped = state === 'partly-dropped' ? 'is dropped for some of its clients' : 'is dropped'
  const how = state === 'unanswered' ? 'gets no answer' : dropped
  const when = droppedMs === null ? '' : `, last ${duration(Math.max(1000, nowMs - droppedMs))} ago`
  return `${name} ${how}: ${reason}${when}${unwell.length === 0 ? '' : `. ${firstFew(unwell)}`}`
}
