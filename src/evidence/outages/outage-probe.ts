import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Nodes } from '../../access/ssh/node.ts'
import { onEach } from '../../access/ssh/on-each.ts'
import { FailedError, MigrateError, nullIfFailed, nullIfMissing } from '../../base/errors.ts'
import { probePaceOf } from '../../cluster/host/pace.ts'
import { makeFolder, writeDurably } from '../../engine/durable-file.ts'
import type { Clock, Operation } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { mustAnswer, type World } from '../../model/steps/world.ts'
import { talkingPairs } from '../../traffic/flows/talking.ts'
import { parseAttempts } from '../../traffic/probes/attempts.ts'
import { choosePairs } from '../../traffic/probes/choose-pairs.ts'
import { collectProbe, forgetProbe, probeContinuously, runPace } from '../../traffic/probes/continuous.ts'
import { locate, type Pair, pairId, pairSchema } from '../../traffic/probes/pairs.ts'
import { measure } from '../../traffic/probes/reachability.ts'
import { pathsToProbeDuringRun } from '../../traffic/probes/traffic-paths.ts'
import { type Attachments, readAttachments, withAttachments } from './attachments.ts'
import { withoutReplaced } from './replaced.ts'

type ProbingChange = { running: boolean }

/**
 * Probes connections during a run. It starts before anything is interrupted and ends with the run. On the nodes it needs only a
 * transient unit and a folder, and removes both.
 */
export const measuring: Operation<Facts, World, { running: boolean }, ProbingChange> = {
  name: 'probe.measuring',
  reads: [],
  diff: (_facts, _target, wanted) => ({ running: wanted.running }),
  predict: (facts) => facts,
  fingerprint: (change) => change.running,
  render: (change) => ({
    summary: change.running
      ? 'try connections between chosen pods up to twice a second, until the end of the run'
      : 'stop trying connections and save the results',
  }),
  async apply(world, _target, change, task) {
    if (!change.running) return await world.probe.stop(task.runId, await world.look(['kube']))
    const facts = await world.look(['kube', 'sandboxes'])
    mustAnswer(facts.kube)
    await world.probe.start(task.runId, facts)
  },
  verify: async () => {},
  undo: {
    how: 'if the probe is running, stop it and remove it from the nodes. If it has stopped, start it again to measure the rollback',
    async run(world, _target, change, task) {
      if (change.running) return await world.probe.stop(task.runId, await world.look(['kube']))
      try {
        await world.probe.start(task.runId, await world.look(['kube', 'sandboxes']))
      } catch (error) {
        if (!(error instanceof MigrateError)) throw error
        // A rollback must not fail because it cannot be measured.
        task.say(`interruptions during the rollback are not measured: ${error.message}`)
      }
    },
  },
}

/** Share of the pairs that represent the cluster. Each pair costs the nodes two attempts a second. */
const continuousShare = 0.5

/** What is probed during a run, if it connects at the beginning. */
export const pairsToFollow = (facts: Facts, externalTargets: readonly string[]): Pair[] => [
  ...choosePairs(facts, externalTargets, continuousShare, talkingPairs(facts)),
  ...pathsToProbeDuringRun(facts),
]

/** Its owner has removed the Service, as in a trial of days. That is no outage. An address that was withdrawn is one. */
function isRemoved({ to, port }: Pair, { kube }: Facts): boolean {
  const ports = kube.services.flatMap((service) => service.ports)
  if (to.startsWith('node-port:')) return kube.reachable && !ports.some(({ nodePort }) => nodePort === port)
  const isOutside = ({ type, addresses = [] }: Facts['kube']['services'][number]) =>
    type === 'LoadBalancer' || addresses.length > 0
  const served = kube.services.filter(isOutside).flatMap((service) => service.ports.map((one) => one.port))
  return to.startsWith('load-balancer:') && kube.reachable && ![...served, apiPort].includes(port)
}

/** Of the API's virtual address, which no Service has. */
const apiPort = 6443

export interface OutageProbeOptions {
  nodes: Nodes
  clock: Pick<Clock, 'nowMs'>
  /** `runs/<id>/probe`: the chosen pairs and the results are saved here. */
  folder(runId: string): string
  externalTargets: readonly string[]
}

/** How long a node that did not answer is left alone: asking it takes up to 10 s, and moving pods waits for that. */
const leftAloneMs = 60_000

/**
 * Tells the nodes what to try. A `start` tells all of them. `follow` is called four times a second while pods move, and tells only those
 * whose targets have changed. It never fails because of a node that does not answer: pods move even if that is not measured.
 */
export function targetSender(nodes: Nodes, clock: Pick<Clock, 'nowMs'>) {
  const current = new Map<string, string>()
  const leftAloneUntilMs = new Map<string, number>()
  return async (runId: string, pairs: readonly Pair[], facts: Facts, why: 'start' | 'follow'): Promise<void> => {
    const located = locate(pairs, facts)
    await Promise.all(
      nodes.names.map(async (name) => {
        const targets = located.get(name) ?? []
        const text = JSON.stringify(targets)
        if (why === 'follow' && (current.get(name) === text || clock.nowMs() < (leftAloneUntilMs.get(name) ?? 0)))
          return
        current.delete(name)
        try {
          await probeContinuously(nodes.get(name), runId, targets, runPace(probePaceOf(facts, name)))
          current.set(name, text)
        } catch (error) {
          if (why === 'start' || !(error instanceof MigrateError)) throw error
          leftAloneUntilMs.set(name, clock.nowMs() + leftAloneMs)
        }
      }),
    )
  }
}

/** Tries connections on all nodes for as long as a run lasts. */
export function outageProbe(options: OutageProbeOptions) {
  const { nodes, clock, folder } = options
  const pairsFile = (runId: string) => join(folder(runId), 'pairs.json')
  // With the time in the name, because a run that is rolled back is probed twice.
  const resultsFile = (runId: string, node: string) => join(folder(runId), `${node}-${clock.nowMs()}.tsv`)

  /** Pairs that connect now. The others cannot be interrupted, and waiting for their time-outs costs the most. */
  async function workingPairs(facts: Facts): Promise<Pair[]> {
    const chosen = pairsToFollow(facts, options.externalTargets)
    const working = new Set((await measure(nodes, chosen, facts)).filter(({ outcome }) => outcome === 'ok').map(pairId))
    return chosen.filter(({ id }) => working.has(id))
  }

  const sendTargets = targetSender(nodes, clock)
  /** Of every node whose pods have moved, because several may move at once. */
  const attachments = new Map<string, Attachments>()

  return {
    /** Chooses and saves the pairs, and starts. If the run was probed before, it goes on with the same pairs. */
    async start(runId: string, facts: Facts): Promise<void> {
      const known = await readPairs(pairsFile(runId))
      const pairs = known?.filter((pair) => !isRemoved(pair, facts)) ?? (await workingPairs(facts))
      if (pairs.length !== known?.length) {
        await makeFolder(folder(runId))
        await writeDurably(pairsFile(runId), JSON.stringify(pairs, null, 1))
      }
      await sendTargets(runId, pairs, facts, 'start')
    },

    /** Tells the nodes where the pods are now. While the API is down nobody knows, and they go on as before. */
    async follow(runId: string, facts: Facts, moving?: string): Promise<void> {
      const pairs = await readPairs(pairsFile(runId))
      if (pairs === null || !facts.kube.reachable) return
      if (moving !== undefined) {
        const now = await readAttachments(nodes.get(moving)).catch(nullIfFailed)
        // The facts may be newer by now.
        if (now === null) attachments.delete(moving)
        else attachments.set(moving, now)
      }
      await sendTargets(runId, pairs, withAttachments(facts, attachments), 'follow')
    },

    /**
     * Stops the probe on all nodes, saves its results in the run's folder, and removes it from the nodes. Can be repeated.
     * @throws FailedError if a node could not be reached, after the others are done
     */
    async stop(runId: string, { kube }: Facts): Promise<void> {
      await makeFolder(folder(runId))
      const { problems } = await onEach(nodes.names, async (name) => {
        const file = resultsFile(runId, name)
        await collectProbe(nodes.get(name), runId, file)
        const text = kube.reachable ? await readFile(file, 'utf8').catch(nullIfMissing) : null
        if (text !== null) await writeDurably(file, withoutReplaced(text, kube))
        await forgetProbe(nodes.get(name), runId)
        return null
      })
      if (problems.length > 0)
        throw new FailedError(`the probe could not be stopped on every node: ${problems.join('; ')}`)
    },
  }
}

/** Reads the results of a run's probe from `runs/<id>/probe`. Attempts that were saved twice count once. `broken`: as of `parseAttempts`. */
export async function readRecordedAttempts(folder: string) {
  const names = ((await readdir(folder).catch(nullIfMissing)) ?? []).filter((name) => name.endsWith('.tsv')).sort()
  const parsed = await Promise.all(names.map(async (name) => parseAttempts(await readFile(join(folder, name), 'utf8'))))
  const attempts = new Map(parsed.flatMap((one) => one.attempts).map((one) => [`${one.id} ${one.atMs}`, one]))
  return { attempts: [...attempts.values()], broken: parsed.reduce((sum, one) => sum + one.broken, 0) }
}

async function readPairs(path: string): Promise<Pair[] | null> {
  const text = await readFile(path, 'utf8').catch(nullIfMissing)
  return text === null ? null : pairSchema.array().parse(JSON.parse(text))
}
