import { publishedAnnotation } from '../../../src/access/kube/facts.ts'
import { ofFirstOperator } from '../trace.ts'
import { type EnginePromise, isLocking } from './promise.ts'

/** The prober follows the pods wherever it runs: it is of the step that started it, whose intent is for the cluster. */
const isProbing = (what: string) => what.startsWith('[follow-targets]')

/** What a task does while it is verified, also when it was found done after a resume: under the intent that it has. */
const isVerifying = (what: string) =>
  /^\[((arm|renew|disarm|forget)-guard|release-agent|apply-policies-again)\]|^\[handover\] (ask|adopt)$/.test(what)

/** Another release's keeper, watcher or recorder is replaced under the intent that installed it. */
const isRenewing = (what: string) => /^\[handover\] take-over|^\[renew-watcher\]|^\[flows\] remove flows/.test(what)

/** A restart of K3s marks its Services, and takes the marks away, under its own intent. */
const isKeepingService = (what: string) => what.includes('"kind":"Service"') && what.includes(publishedAnnotation)
const restarts = /-(servers|agents)(-back)?$/

/** Each restart of the commit tells all keepers to hold new pods. The undo of `keeper` removes what that leaves on a node. */
const isHolding = (what: string) => /^\[handover\] (hold|identify)$/.test(what)

/** P2. What writes goes to a target, or is of a step for the cluster, of which this process has an intent on the disk. */
export const writeAhead: EnginePromise = {
  id: 'P2',
  says: 'no node is touched without an fsynced intent',
  broken({ trace }) {
    const open = new Map<string, string>()
    const standing = new Map<number, string>()
    const keepers = new Map<number, string>()
    let isMeasured = false
    let lastStep = ''
    const broken: string[] = []
    for (const entry of ofFirstOperator(trace)) {
      // What another process had begun is in doubt: it is looked at, and begun anew.
      if (entry.kind === 'process' && entry.event === 'begins') open.clear()
      if (entry.kind === 'synced') {
        const { record } = entry
        if (record.kind === 'intent') open.set(`${record.seq}`, record.target)
        if (record.kind === 'intent') standing.set(record.seq, record.target)
        if (record.kind === 'intent' || record.kind === 'undo-intent') lastStep = record.stepId
        if (record.kind === 'intent' && record.stepId === 'keeper') keepers.set(record.seq, record.target)
        if (record.kind === 'undone') for (const intents of [standing, keepers]) intents.delete(record.intent)
        if (record.kind === 'undo-intent') open.set(`undo ${record.intent}`, record.target)
        if (record.kind === 'done' || record.kind === 'failed') open.delete(`${record.intent}`)
        if (record.kind === 'undone' || record.kind === 'undo-failed') open.delete(`undo ${record.intent}`)
        if (record.kind === 'intent' && record.stepId === 'measure') isMeasured = true
      }
      if (entry.kind !== 'sent' || isLocking(entry.what)) continue
      if (isMeasured && isProbing(entry.what)) continue
      if (isHolding(entry.what) && [...keepers.values()].includes(entry.to)) continue
      if (open.size > 0 && restarts.test(lastStep) && isKeepingService(entry.what)) continue
      const targets = [...(isVerifying(entry.what) || isRenewing(entry.what) ? standing : open).values()]
      if (!targets.includes(entry.to) && !targets.includes('cluster')) broken.push(`${entry.what} on ${entry.to}`)
    }
    return broken
  },
}
