import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { setTimeout as pause } from 'node:timers/promises'
import { z } from 'zod'
import type { Lab } from '../../src/lab/lab.ts'
import { nodeDir } from '../../src/lab/layout.ts'

const ended = z.object({ reason: z.string().default(''), exitCode: z.number(), message: z.string().default('') })
const container = z.object({
  restartCount: z.number(),
  state: z.object({ running: z.object({ startedAt: z.string() }).optional() }).optional(),
  lastState: z.object({ terminated: ended.optional() }).optional(),
})

const podSchema = z
  .object({
    metadata: z.object({
      uid: z.string(),
      namespace: z.string(),
      name: z.string(),
      labels: z.record(z.string(), z.string()).default({}),
      creationTimestamp: z.string().optional(),
      deletionTimestamp: z.string().optional(),
    }),
    spec: z.object({ nodeName: z.string().optional(), hostNetwork: z.boolean().default(false) }),
    status: z.object({
      phase: z.string(),
      podIP: z.string().optional(),
      podIPs: z.array(z.object({ ip: z.string() })).default([]),
      containerStatuses: z.array(container).default([]),
      conditions: z.array(z.object({ type: z.string(), status: z.string() })).default([]),
    }),
  })
  .transform(({ metadata, spec, status }) => ({
    uid: metadata.uid,
    namespace: metadata.namespace,
    name: metadata.name,
    app: metadata.labels.app ?? '',
    node: spec.nodeName,
    isOnHostNetwork: spec.hostNetwork,
    address: status.podIP,
    address6: status.podIPs[1]?.ip,
    createdAt: metadata.creationTimestamp,
    /** By its node, so it is right also if the API heard of it later. */
    startedAt: status.containerStatuses[0]?.state?.running?.startedAt,
    isRunning: status.phase === 'Running',
    isEnding: metadata.deletionTimestamp !== undefined || ['Succeeded', 'Failed'].includes(status.phase),
    isReady: status.conditions.some((one) => one.type === 'Ready' && one.status === 'True'),
    restarts: status.containerStatuses.reduce((sum, { restartCount }) => sum + restartCount, 0),
    lastEnd: status.containerStatuses.find(({ lastState }) => lastState?.terminated)?.lastState?.terminated,
  }))
export type Pod = z.infer<typeof podSchema>

export const isOfServiceLb = ({ namespace, name }: Pod): boolean =>
  namespace === 'kube-system' && name.startsWith('svclb-')

export const podsSchema = z.object({ metadata: z.object({ resourceVersion: z.string() }), items: z.array(podSchema) })
const eventSchema = z.object({ type: z.enum(['ADDED', 'MODIFIED', 'DELETED']), object: podSchema })

/** For each server. With curl, because kubectl costs thirty times the CPU. */
function curls(lab: Lab, path: string): [string, ...string[]][] {
  const servers = lab.nodes.filter(({ role }) => role === 'server')
  return servers.map(({ name, address }) => {
    const tls = `${nodeDir(lab.name, name)}/rancher/k3s/server/tls`
    const keys = ['--cacert', `${tls}/server-ca.crt`, '--cert', `${tls}/client-admin.crt`]
    const quiet = ['--silent', '--fail', '--no-buffer', '--noproxy', '*', '--connect-timeout', '2']
    return ['curl', ...quiet, ...keys, '--key', `${tls}/client-admin.key`, `https://${address}:6443${path}`]
  })
}

/** The answer of the first server that gives one. undefined: none did. */
export async function ask(lab: Lab, method: 'GET' | 'DELETE', path: string) {
  for (const [server, curl] of curls(lab, path).entries()) {
    const { code, stdout } = await lab.run([...curl, '--max-time', '10', '--request', method])
    if (code === 0) return { server, text: stdout }
  }
  return undefined
}

/** undefined: no server answers. */
export async function listPods(lab: Lab) {
  const answer = await ask(lab, 'GET', '/api/v1/pods')
  return answer && { server: answer.server, ...podsSchema.parse(JSON.parse(answer.text)) }
}

/** Calls `seen` with all pods at each change, also across restarts of the servers, until `signal` ends it. */
export async function followPods(lab: Lab, seen: (pods: Pod[]) => void, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const list = await listPods(lab)
    if (list !== undefined && !signal.aborted) {
      const pods = new Map(list.items.map((pod) => [pod.uid, pod]))
      seen(list.items)
      const path = `/api/v1/pods?watch=1&resourceVersion=${list.metadata.resourceVersion}`
      // A server that loses its power does not close the connection.
      const curl = [...(curls(lab, path)[list.server] ?? []), '--keepalive-time', '1']
      const child = spawn('nsenter', [`--net=/run/netns/${lab.operatorNamespace}`, '--', ...curl])
      const end = () => void child.kill()
      signal.addEventListener('abort', end)
      for await (const line of createInterface({ input: child.stdout })) {
        const event = eventSchema.safeParse(wholeJson(line)).data
        if (event === undefined) break
        if (event.type === 'DELETED') pods.delete(event.object.uid)
        else pods.set(event.object.uid, event.object)
        seen([...pods.values()])
      }
      signal.removeEventListener('abort', end)
      end()
    }
    if (!signal.aborted) await pause(1_000)
  }
}

/** The last line of a server that stops may be cut. */
function wholeJson(line: string): unknown {
  try {
    return JSON.parse(line)
  } catch {
    return undefined
  }
}
