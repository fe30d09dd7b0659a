/** Argo CD's real controller: it keeps the shop as its source has it, and later takes Cilium over. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { mustRun } from '../../../src/base/program.ts'
import { yamlText } from '../../../src/base/yaml-text.ts'
import { waitUntil } from '../../../src/lab/host.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { kubectl } from '../../../test/lab/support/default-k3s/ways.ts'
import { chartsUrl, type ServedChart } from '../day-after/flux.ts'
import { applyText } from '../day-after/owner.ts'
import { tagged } from './add-ons.ts'
import { shop, shopObjects } from './shop.ts'

const version = '1.0.0'

export async function shopChart(lab: Lab): Promise<ServedChart> {
  const [folder, path] = [join(lab.stateDir, shop), join(lab.stateDir, `${shop}.tgz`)]
  mkdirSync(join(folder, 'templates'), { recursive: true })
  writeFileSync(join(folder, 'Chart.yaml'), yamlText({ apiVersion: 'v2', name: shop, version }))
  writeFileSync(join(folder, 'templates', 'all.yaml'), await tagged(lab, shopObjects()))
  await mustRun(['tar', '-czf', path, '-C', lab.stateDir, shop])
  return { name: shop, path, version }
}

const said = z.object({ status: z.string() }).default({ status: 'unknown' })
const applicationSchema = z.object({
  metadata: z.object({ annotations: z.record(z.string(), z.string()).default({}) }),
  status: z
    .object({
      sync: said,
      health: said,
      conditions: z.array(z.object({ message: z.string() })).default([]),
      operationState: z
        .object({ phase: z.string(), startedAt: z.string(), message: z.string().default('') })
        .optional(),
    })
    .optional(),
})

/** Has the source rendered anew, and waits until the Application is Synced and Healthy. Resolves with when it last synced. */
export async function lastSync(lab: Lab, name: string): Promise<string | undefined> {
  const refresh = 'argocd.argoproj.io/refresh'
  await kubectl(lab, `-n argocd annotate application ${name} ${refresh}=hard --overwrite`)
  let state = ''
  const waitingFor = () => `the Application ${name} to be Synced and Healthy: ${state}`
  const found = await waitUntil({ waitingFor, timeoutMs: 300_000, everyMs: 3_000 }, async () => {
    const text = await kubectl(lab, `-n argocd get application ${name} -o json`)
    const { metadata, status } = applicationSchema.parse(JSON.parse(text))
    state = JSON.stringify(status)
    const isSettled =
      !(refresh in metadata.annotations) && (status?.operationState?.phase ?? 'Succeeded') === 'Succeeded'
    return isSettled && status?.sync.status === 'Synced' && status.health.status === 'Healthy' ? status : undefined
  })
  return found.operationState?.startedAt
}

/** Also shows that Argo CD does undo a change. */
export async function deployShop(lab: Lab): Promise<void> {
  const spec = {
    project: 'default',
    source: { repoURL: chartsUrl, chart: shop, targetRevision: version },
    destination: { server: 'https://kubernetes.default.svc', namespace: shop },
    syncPolicy: { automated: { prune: true, selfHeal: true } },
  }
  const metadata = { namespace: 'argocd', name: shop }
  // After a failed rendering, Argo CD waits for minutes.
  await kubectl(lab, '-n argocd rollout status deployment argocd-repo-server --timeout=300s')
  await applyText(lab, yamlText({ apiVersion: 'argoproj.io/v1alpha1', kind: 'Application', metadata, spec }))
  await lastSync(lab, shop)
  await kubectl(lab, `-n ${shop} delete networkpolicy web`)
  await kubectl(lab, `-n ${shop} wait networkpolicy/web --for=create --timeout=120s`)
}
