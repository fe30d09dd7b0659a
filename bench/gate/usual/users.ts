/** Uses the usual cluster as its users do, without the product's probes. */
import { messageOf } from '../../../src/base/errors.ts'
import { waitUntil } from '../../../src/lab/host.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { kubectl } from '../../../test/lab/support/default-k3s/ways.ts'
import { applyOnceTaken } from '../../../test/lab/support/metallb/site.ts'
import { urlGapsDuring } from '../../../test/lab/support/outside-client.ts'
import { listPods, type Pod } from '../../in-place/api.ts'
import type { Judged } from '../report.ts'
import { apiAddress, images, ingressAddress, tagged } from './add-ons.ts'
import { type Announced, clientNames, judged, type Line, type Seen } from './seen.ts'
import { claim, mounted, shop, volumeOf } from './shop.ts'

const site = `http://${ingressAddress}/`
const inShop = (lab: Lab, words: string): Promise<string> => kubectl(lab, `-n ${shop} ${words}`)
const curl = async (lab: Lab, url: string): Promise<string> =>
  (await lab.run(['curl', '--silent', '--insecure', '--noproxy', '*', '--max-time', '3', url])).stdout.trim()

async function logOf(lab: Lab, client: (typeof clientNames)[number], fromMs: number): Promise<Line[]> {
  const pod = ['fresh', 'pooled'].includes(client) ? 'worker' : client
  const since = new Date(fromMs).toISOString()
  const text = await inShop(lab, `logs deploy/${pod} -c ${client} --since-time=${since}`)
  const lines = [...text.matchAll(/^(\d+\.\d+) (.*)$/gm)].map(([, time = '', text = '']) => ({
    atMs: Math.round(Number(time) * 1_000),
    text,
  }))
  return lines.filter(({ atMs }) => atMs >= fromMs)
}

/** Waits until the shop serves, and each of its clients has had a success. */
export async function shopServes(lab: Lab): Promise<void> {
  const fromMs = Date.now()
  let silent: string[] = []
  await waitUntil({ waitingFor: () => silent.join(', '), timeoutMs: 300_000, everyMs: 3_000 }, async () => {
    silent = (await curl(lab, site)) === 'shop' ? [] : ['the ingress']
    for (const client of clientNames) {
      const lines = await logOf(lab, client, fromMs).catch(() => [])
      if (!lines.some(({ text }) => text.startsWith('ok'))) silent.push(client)
    }
    return silent.length === 0 ? true : undefined
  })
}

async function runningPods(lab: Lab): Promise<Pod[]> {
  const pods = await listPods(lab)
  if (pods === undefined) throw new Error('no server lists the pods')
  return pods.items.filter(({ isEnding }) => !isEnding)
}

/** These end when they can't renew their lease, as while their server restarts K3s. */
const hasLease = /^(flux-system\/|kube-system\/(kube-vip|cilium-operator)-)/

function disturbed(before: readonly Pod[], after: readonly Pod[], mayChange: RegExp): string[] {
  return before.flatMap((pod) => {
    const [title, now] = [`${pod.namespace}/${pod.name}`, after.find(({ uid }) => uid === pod.uid)]
    if (mayChange.test(title)) return []
    if (now === undefined || now.address !== pod.address) return `${title} has ended, or has another address`
    return now.restarts > pod.restarts && !hasLease.test(title) ? `${title} has restarted` : []
  })
}

/**
 * What the users saw is judged also if `work` fails.
 * @param work resolves with what `migrate` has announced for it
 * @param mayChange the pods, as `namespace/name`, that `work` may end
 */
export async function watched(lab: Lab, work: () => Promise<Announced>, mayChange: RegExp): Promise<Judged> {
  const failures: string[] = []
  let announced: Announced = { words: '', addressGapMs: 0 }
  const [before, fromMs] = [await runningPods(lab), Date.now()]
  const [httpMs = Number.POSITIVE_INFINITY] = await urlGapsDuring(lab, [site], async () => {
    announced = await work().catch((error: unknown) => {
      failures.push(messageOf(error))
      return announced
    })
  })
  const untilMs = Date.now()
  const logs: Seen['logs'] = { fresh: [], pooled: [], writer: [], stranger: [] }
  for (const name of clientNames) logs[name] = (await logOf(lab, name, fromMs)).filter(({ atMs }) => atMs <= untilMs)
  const { problems, figures = {} } = judged({ fromMs, untilMs, httpMs, logs }, announced)
  console.log(figures)
  const pods = disturbed(before, await runningPods(lab), mayChange)
  return { problems: [...failures, ...problems, ...pods, ...(await lostWrites(lab, logs.writer))], figures }
}

async function lostWrites(lab: Lab, written: readonly Line[]): Promise<string[]> {
  const stored = new Set((await kubectl(lab, "-n storage exec deploy/s3 -- sh -c 'cat /data/shared/*'")).split('\n'))
  const lost = written.filter(({ text }) => text.startsWith('ok ') && !stored.has(text.slice('ok '.length)))
  return lost.length === 0 ? [] : [`the storage lacks ${lost.length} files whose write had succeeded`]
}

async function jobRuns(lab: Lab, name: string): Promise<void> {
  await inShop(lab, `create job ${name} --from=cronjob/backup`)
  await inShop(lab, `wait job/${name} --for=condition=Complete --timeout=90s`)
  await inShop(lab, `delete job ${name}`)
}

async function newVolumeWorks(lab: Lab, name: string): Promise<void> {
  const containers = [{ name, image: images.busybox, command: ['touch', '/data/file'], ...mounted }]
  const spec = { restartPolicy: 'Never', containers, ...volumeOf(name) }
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { namespace: shop, name }, spec }
  await applyOnceTaken(lab, await tagged(lab, [claim(name), pod]))
  await inShop(lab, `wait pod/${name} --for=jsonpath={.status.phase}=Succeeded --timeout=120s`)
  const volume = await inShop(lab, `get pvc/${name} -o jsonpath={.spec.volumeName}`)
  await inShop(lab, `delete pod/${name} pvc/${name}`)
  await kubectl(lab, `wait pv/${volume} --for=delete --timeout=120s`)
}

/** metrics-server needs two readings of a kubelet that has restarted. */
async function topShowsNodes(lab: Lab): Promise<void> {
  let said = ''
  await waitUntil({ waitingFor: () => `kubectl top: ${said}`, timeoutMs: 90_000, everyMs: 3_000 }, async () => {
    said = await kubectl(lab, 'top nodes --no-headers').catch(messageOf)
    return said.match(/^s\d +\d+m /gm)?.length === lab.nodes.length ? true : undefined
  })
}

async function apiAnswersAtItsAddress(lab: Lab): Promise<void> {
  const said = await curl(lab, `https://${apiAddress}:6443/ping`)
  if (said !== 'pong') throw new Error(`the API does not answer at kube-vip's address: ${said}`)
}

/** What the cluster's owner does now and then. */
export async function choresWork(lab: Lab): Promise<Judged> {
  const name = `chore-${Date.now()}`
  const chores = [jobRuns(lab, name), newVolumeWorks(lab, name), topShowsNodes(lab), apiAnswersAtItsAddress(lab)]
  const ended = await Promise.allSettled(chores)
  return { problems: ended.flatMap((one) => (one.status === 'rejected' ? messageOf(one.reason) : [])) }
}
