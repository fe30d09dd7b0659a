/** What a run has left in the cluster that hurts. `status`, `verify` and `diagnose` name it first. Pure. */
import { z } from 'zod'
import { type KubeFacts, publishedAnnotation } from '../../access/kube/facts.ts'
import { readableCommand } from '../../base/quote.ts'
import type { GuardsFacts } from '../../changes/guard/facts.ts'

export const leftSchema = z.object({
  kind: z.enum(['stopped-agent', 'unready-published', 'suspended']),
  /** A node, or an object as `Kind namespace/name`. */
  subject: z.string(),
  detail: z.string(),
  /** It ends this. */
  command: z.string(),
})
export type Left = z.infer<typeof leftSchema>

interface Seen {
  nodes: Readonly<Record<string, { guards?: GuardsFacts }>>
  kube: Pick<KubeFacts, 'services' | 'cronJobs' | 'flux'>
}

const patch = JSON.stringify({
  metadata: { annotations: { [publishedAnnotation]: null } },
  spec: { publishNotReadyAddresses: null },
})
const unpublish = ['--type', 'merge', '-p', patch]

/** The pause of a Deployment's rollout is not among them: the nodes end it within seconds when `migrate` is gone. */
export function leftByRun({ nodes, kube }: Seen): Left[] {
  const agents = Object.entries(nodes)
    .filter(([, { guards }]) => guards?.holdsAgent)
    .map(
      ([name]): Left => ({
        kind: 'stopped-agent',
        subject: name,
        detail: `A guard (migrate's safety timer) has stopped Cilium's agent on ${name}, and keeps it stopped. If that node is on Cilium, no new pod can start there. To roll back instead of continuing: migrate rollback. If you no longer have the run's folder, see docs/guards.md`,
        command: 'migrate resume',
      }),
    )
  const services = kube.services
    .filter(({ publishesUnready }) => publishesUnready === 'ours')
    .map(
      ({ namespace, name }): Left => ({
        kind: 'unready-published',
        subject: `Service ${namespace}/${name}`,
        detail: `Service ${namespace}/${name} still sends clients to pods that are not ready`,
        command: readableCommand(['kubectl', '-n', namespace, 'patch', 'service', name, ...unpublish]),
      }),
    )
  const jobs = kube.cronJobs.filter(({ byTest }) => !byTest).map((one) => ({ ...one, kind: 'CronJob' }))
  const suspended = [...kube.flux, ...jobs]
    .filter((one) => one.ours && one.suspended)
    .map(({ kind, namespace, name }): Left => {
      const subject = `${kind} ${namespace}/${name}`
      const detail = `${subject} stays suspended until the run ends or is rolled back`
      return { kind: 'suspended', subject, detail, command: 'migrate resume' }
    })
  return [...agents, ...services, ...suspended]
}
