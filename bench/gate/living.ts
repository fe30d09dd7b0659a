/** The gate with `--seed`: one move in place, while the cluster lives and things go wrong. */
import { setTimeout as pause } from 'node:timers/promises'
import type { Lab } from '../../src/lab/lab.ts'
import { namespace } from '../../src/lab/scenarios/manifests.ts'
import { joinerKey } from '../../src/moves/in-place/joiner-taint.ts'
import type { Operator } from '../../test/lab/support/default-k3s/operator.ts'
import { kubectl } from '../../test/lab/support/default-k3s/ways.ts'
import { busybox, manifestsFor } from '../../test/lab/support/own-images.ts'
import { between } from '../../test/simulator/random.ts'
import { noticed } from '../in-place/judge.ts'
import { type Answer, answersDuring, livingSpace, slowApp } from '../in-place/slow-app.ts'
import { hasPassed } from '../in-place/steps.ts'
import { applyAndWait } from '../in-place/workload.ts'
import { leftovers, ofFlannel, probed } from './judges.ts'
import type { Judged, PlannedPart } from './report.ts'
import { type Strike, scenarioOf } from './scenario.ts'
import { joinerOf, keepJoinerOut, repairInventory, soonOnAServer, strike, withoutJoiner } from './strikes.ts'
import { addProbedPods } from './workload.ts'

/** From then on a restarted K3s has reported its pods, and updated Services (src/moves/k3s-restart). */
const settledAfterMs = 30_000

const say = (text: string) => console.log(`${new Date().toISOString().slice(11, 19)} ${text}`)

async function prepare(whole: Lab, operator: Operator): Promise<void> {
  await keepJoinerOut(whole)
  const lab = withoutJoiner(whole)
  await Promise.all([addProbedPods(lab), applyAndWait(lab, [namespace(livingSpace), ...slowApp(lab)])])
  await operator.init({ podCidr: 'keep' })
}

interface Struck extends Strike {
  fromMs: number
  untilMs: number
}

/** Types `run`, and whenever that stops, the command that it names. It may stop only if something has struck it. */
async function moveThrough(
  lab: Lab,
  operator: Operator,
  scenario: readonly Strike[],
  struck: Struck[],
): Promise<number> {
  const has = (kind: Strike['kind']) => struck.some((one) => one.kind === kind)
  let command = 'run'
  for (let stops = 0; ;) {
    const before = struck.length
    let isRunning = true
    const running = operator.migrate([...command.split(' '), '--yes']).finally(() => {
      isRunning = false
    })
    while (isRunning) {
      const next = scenario[struck.length]
      const isDue = next !== undefined && hasPassed(operator, next.after)
      await pause(isDue ? next.delayMs : 200)
      if (!isDue || !isRunning) continue
      const fromMs = Date.now()
      say(`${next.kind}, after ${next.after}`)
      // A run that went on would change the cluster under the checks that follow.
      await strike(lab, operator, next).catch(async (error: unknown) => {
        if (isRunning) await operator.kill()
        throw error
      })
      struck.push({ ...next, fromMs, untilMs: Date.now() })
    }
    const { code, said } = await running
    const end = said.slice(-3_000)
    if (code === 0 && /the run is finished/.test(end)) {
      if (struck.length === scenario.length) return stops
      throw new Error(`the move finished before ${scenario[struck.length]?.kind}`)
    }
    say(`migrate ended with ${code}:\n${end.trimEnd().split('\n').slice(-6).join('\n')}`)
    if (code !== 0 && struck.length === before) throw new Error(`migrate stopped, though nothing struck:\n${end}`)
    stops += code === 0 ? 0 : 1
    const named = /next: .*?migrate (resume|rollback --to before-switch)/.exec(end.replaceAll(/\s+/g, ' '))?.[1]
    if (named === undefined && code !== 0 && operator.hasInventory())
      throw new Error(`migrate did not say how to go on:\n${end}`)
    command = named ?? 'resume'
    const hasJoiner = has('a node joins') && !has('that node is deleted')
    await repairInventory(lab, operator, hasJoiner ? lab.nodes : withoutJoiner(lab).nodes)
  }
}

/** It calls the application by its name. */
const job = (lab: Lab, number: number) => ({
  apiVersion: 'batch/v1',
  kind: 'Job',
  metadata: { name: `job-${number}`, namespace: livingSpace },
  spec: {
    backoffLimit: 0,
    // containerd loses the exit code of a container that ends just as K3s stops, also in a plain restart.
    podFailurePolicy: { rules: [{ action: 'Ignore', onExitCodes: { operator: 'In', values: [255] } }] },
    template: {
      spec: {
        restartPolicy: 'Never',
        nodeSelector: { 'kubernetes.io/hostname': lab.nodes[number % lab.nodes.length]?.name },
        containers: [
          {
            name: 'job',
            image: busybox,
            command: [
              'sh',
              '-c',
              'for try in $(seq 30); do timeout 2 wget -qO- http://slow && exit; sleep 1; done; exit 1',
            ],
          },
        ],
      },
    },
  },
})

/** A rollout and a Job every 20 to 40 s. @returns how many of each */
async function keepDeploying(lab: Lab, seed: number, over: AbortSignal): Promise<number> {
  const random = { random: seed }
  for (let count = 0; ; count++) {
    await pause(between(random, 20_000, 40_000), undefined, { signal: over }).catch(() => {})
    if (over.aborted) return count
    await soonOnAServer(lab, `k3s kubectl -n ${livingSpace} rollout restart deployment slow`)
    await soonOnAServer(lab, `k3s kubectl apply -f - <<'END'\n${await manifestsFor(lab, [job(lab, count)])}END`)
  }
}

export async function livingPart(whole: Lab, operator: Operator, seed: number): Promise<PlannedPart> {
  await prepare(whole, operator)
  const [lab, scenario] = [withoutJoiner(whole), scenarioOf(seed)]
  const struck: Struck[] = []
  let [answers, rollouts, stops]: [Answer[], number, number] = [[], 0, 0]
  /** What a plain restart of K3s costs is not the move's: pods with a readiness probe drop out, and kube-router stands still. */
  const isInRestart = (atMs: number) =>
    struck.some(
      ({ kind, fromMs, untilMs }) => kind === 'K3s restarts' && fromMs <= atMs && atMs <= untilMs + settledAfterMs,
    )

  async function live(): Promise<void> {
    const over = new AbortController()
    const moved = moveThrough(whole, operator, scenario, struck).finally(() => over.abort())
    ;[stops, rollouts] = await Promise.all([moved, keepDeploying(lab, seed, over.signal)])
  }
  const unnoticed = () =>
    probed(
      lab,
      async () => {
        answers = await answersDuring(lab, live)
      },
      (figures) => {
        const newcomers = figures.newcomers.filter(({ runningAt }) => !isInRestart(Date.parse(runningAt ?? '')))
        return noticed({ ...figures, newcomers })
      },
      {
        isPassing: ({ namespace, node }) => namespace === livingSpace || node === joinerOf(whole),
        isExcused: ({ name }, { startMs }) => name === 'DNS' && isInRestart(startMs),
      },
    )
  async function requestsAnswered(): Promise<Judged> {
    const failed = answers.filter(({ text }) => text !== 'ok')
    const wrong = failed.filter(({ text, atMs }) => text !== 'lost' || !isInRestart(atMs))
    return {
      problems: [
        ...(rollouts === 0 ? ['no rollout was counted'] : []),
        ...wrong.slice(0, 10).map(({ text, atMs }) => `a request of ${new Date(atMs).toISOString()}: ${text}`),
      ],
      figures: { stops, rollouts, requests: answers.length, requestsLost: failed.length },
    }
  }
  async function allEnded(): Promise<Judged> {
    await kubectl(lab, `-n ${livingSpace} wait --for=condition=Complete job --all --timeout=90s`)
    await kubectl(lab, `-n ${livingSpace} rollout status deployment slow --timeout=90s`)
    const isMarked = /publishNotReady|cni-migrate/.test(await kubectl(lab, 'get services -A -o yaml'))
    const isTainted = (await kubectl(lab, 'get nodes -o yaml')).includes(joinerKey)
    return {
      problems: [...(isMarked ? ['a Service keeps our mark'] : []), ...(isTainted ? ['a node keeps our taint'] : [])],
    }
  }
  return {
    id: 'living',
    title: scenario.map(({ kind, after }) => `${kind} (${after})`).join(', '),
    checks: [unnoticed, requestsAnswered, allEnded, leftovers(lab, ofFlannel)],
  }
}
