import { z } from 'zod'
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { tolerating } from '../../access/kube/errors.ts'
import { helmChart } from '../../access/kube/helm-release.ts'
import { FailedError, MigrateError, messageOf } from '../../base/errors.ts'
import { run } from '../../base/program.ts'
import { readableCommand } from '../../base/quote.ts'
import { hasLabels } from '../../cluster/cilium/labels.ts'
import { keptByHelm } from '../../cluster/values/safeguards.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { sha256 } from '../../engine/json.ts'
import { type TaskContext, toDo } from '../../engine/model.ts'
import { readOwnFile } from '../../engine/own-file.ts'
import type { ChartSource, Inventory } from '../../inventory/schema.ts'
import { messageWithoutSecrets } from '../../model/facts/secrets.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { deleteCertificates, giveCertificatesToHelm } from './certgen-secrets.ts'
import { failurePolicy, refuseReinstall } from './failure-policy.ts'
import { retryAfterFailure, returnConfigToHelm } from './helm-conflicts.ts'
import { letHelmJobStart } from './helm-job.ts'
import { keepValues, realValues } from './real-values.ts'

/*
 * Of K3s' helm controller (k3s-io/helm-controller, klipper-helm): with `bootstrap`, its Job runs without a CNI. Its
 * backOffLimit is 1000, so a failure looks like an installation that goes on. A HelmChartConfig wins over
 * valuesContent. Deleting the object uninstalls the release, and took 4 minutes. With the annotation `unmanaged` the
 * controller ignores the object, and its finalizer must go by hand.
 */

/** What installs Cilium's chart: the operator's own helm, or K3s' helm controller. */
export type InstalledBy = Inventory['cilium']['install']

/** Cilium's chart with its version and values. */
export interface ChartRelease {
  version: string
  /** YAML, as `valuesText` prints it, without secrets. */
  values: string
  chart: PlannedChart
}

/** Where a chart comes from, as plans hold it: the same on every operator's machine. */
type PlannedChart = { repo: string } | { sha256: string | null }

export const plannedChart = (chart: ChartSource): PlannedChart => ('repo' in chart ? chart : { sha256: chart.sha256 })

export function chartText(chart: PlannedChart): string {
  if ('repo' in chart) return `from the repository ${chart.repo}`
  const file = 'from the file that the inventory names'
  return chart.sha256 === null ? `${file}, which could not be read` : `${file}, with the SHA-256 ${chart.sha256}`
}

/** @throws FailedError when the file is not the one that was planned */
async function packedChart({ inventory }: World, planned: { sha256: string | null }) {
  const { chart } = inventory.cilium
  const path = 'path' in chart ? chart.path : ''
  const next = `Restore the chart file that the plan was made with. To download a released chart: helm pull cilium --repo https://helm.cilium.io --version ${inventory.cilium.version}`
  const content = await readOwnFile(path).catch((cause: unknown) => {
    if (cause instanceof MigrateError) throw cause
    throw new FailedError(`the chart ${path} cannot be read: ${messageOf(cause)}`, { next }, cause)
  })
  if (planned.sha256 === sha256(content)) return { path, content }
  throw new FailedError(`${path} is not the chart that was planned`, { next })
}

/** No call waits for the agents: the operations do. */
interface ChartInstaller {
  /** Installs the chart, or upgrades what is installed. */
  apply(release: ChartRelease, task: TaskContext): Promise<void>
  /** Changes only the values, as far as the installer can. */
  setValues(release: ChartRelease, task: TaskContext): Promise<void>
  /** Succeeds if the chart is not installed. */
  remove(task: TaskContext): Promise<void>
}

/** Plans and journals hold values without their secrets. This installer puts them back. */
export function installerOf(world: World, by: InstalledBy) {
  const installer = by === 'helm' ? helm(world) : chartObject(world)
  const withRealValues =
    (act: ChartInstaller['apply']): ChartInstaller['apply'] =>
    async (release, task) => {
      const values = await realValues(world, release.values)
      await Promise.all([returnConfigToHelm(world.kube), giveCertificatesToHelm(world.kube, values)])
      await task.checkRules?.()
      try {
        await act({ ...release, values }, task)
      } catch (error) {
        // helm and the API may quote what they refuse.
        const message = messageWithoutSecrets(messageOf(error), values)
        if (message === messageOf(error)) throw error
        throw new FailedError(message, error instanceof MigrateError ? error.context : {})
      }
    }
  return {
    apply: withRealValues(installer.apply),
    setValues: withRealValues(installer.setValues),
    async remove(task: TaskContext) {
      await keepValues(world)
      await installer.remove(task)
      await Promise.all([deleteSecretsNamespace(world.kube), deleteCertificates(world.kube)])
    },
  }
}

const name = 'cilium'
const namespace = 'kube-system'
const secret = { apiVersion: 'v1', kind: 'Secret' }
const job = { apiVersion: 'batch/v1', kind: 'Job' }
const jobStatus = z.object({ succeeded: z.number().nullish() }).nullish()

/** helm leaves it, because it would wait for it. Kubernetes ends it once all aggregated APIs answer again. */
async function deleteSecretsNamespace(kube: KubeApi): Promise<void> {
  const kind = { apiVersion: 'v1', kind: 'Namespace' }
  const found = await kube.get(kind, 'cilium-secrets')
  if (hasLabels(found?.metadata.annotations, keptByHelm)) await kube.delete(kind, 'cilium-secrets')
}

/** Runs the operator's own helm. It reaches the API through a port on this machine's loopback. */
function helm(world: World): ChartInstaller {
  const { inventory, kube, nodes } = world
  const servers = inventory.nodes.filter(({ role }) => role === 'server').map((server) => nodes.get(server.name))
  const runHelm = async (args: readonly string[], stdin: string, { signal }: TaskContext) => {
    // Its HTTP client is a hundred modules, and commands that reach no cluster load this file too.
    const { withKubeconfig } = await import('../../access/kube/forward.ts')
    await withKubeconfig(servers, async (kubeconfig) => {
      // Detached, because Ctrl-C lets the running task finish.
      const options = { stdin, env: helmEnvironment(kubeconfig), signal, detached: true }
      const { code, stderr } = await run(['helm', ...args], options)
      if (code === 0) return
      signal.throwIfAborted()
      throw new FailedError(`helm exited with ${code}: ${stderr.trim()}`, {
        command: readableCommand(['helm', ...args]),
      })
    })
  }

  async function apply({ chart, version, values }: ChartRelease, task: TaskContext): Promise<void> {
    const file = 'repo' in chart ? await world.lostChart?.(chart.repo, version) : await packedChart(world, chart)
    const source = file ? [file.path] : [name, '--repo', 'repo' in chart ? chart.repo : '', '--version', version]
    await deletePendingReleases(kube)
    const args = ['upgrade', '--install', name, ...source, '--namespace', namespace, '--values', '-', '--wait=false']
    await runHelm(args, values, task)
  }

  return {
    apply,
    setValues: apply,
    async remove(task) {
      await runHelm(['uninstall', name, '--namespace', namespace, '--ignore-not-found', '--wait=false'], '', task)
    },
  }
}

/** helm's own variables must not choose another cluster, user or place for releases. */
function helmEnvironment(kubeconfig: string): NodeJS.ProcessEnv {
  const unset = Object.keys(process.env).filter((key) => /^HELM_(KUBE|NAMESPACE|DRIVER)/.test(key))
  return { ...Object.fromEntries(unset.map((key) => [key, undefined])), KUBECONFIG: kubeconfig }
}

/**
 * A helm that was killed leaves a `pending` record, and every later helm refuses to continue. Such a record is safe to
 * delete: this run holds the lock, so no one else is installing.
 */
async function deletePendingReleases(kube: KubeApi): Promise<void> {
  const pending = ['pending-install', 'pending-upgrade', 'pending-rollback'].join(',')
  const labelSelector = `owner=helm,name=${name},status in (${pending})`
  for (const { metadata } of await kube.list(secret, { namespace, labelSelector }))
    await kube.delete(secret, metadata.name, namespace)
}

/** Writes a HelmChart object, for which K3s' helm controller runs a Job. */
function chartObject(world: World): ChartInstaller {
  const { kube, clock } = world
  return {
    async apply(release, task) {
      await refuseReinstall(kube)
      const existing = await kube.get(helmChart, name, namespace)
      const object = helmChartObject(await sourceOf(world, release, existing, task), release.values)
      if (!existing) {
        await kube.create(object)
        return
      }
      await kube.patch(helmChart, name, namespace, { spec: { ...noSource, ...Object(object.spec) } })
      await retryAfterFailure(kube)
    },
    async setValues(release, task) {
      await refuseReinstall(kube)
      const copy = await copyInstead(world, release, task)
      const source = copy && { ...noSource, ...copy }
      await kube.patch(helmChart, name, namespace, {
        spec: { ...source, valuesContent: release.values, failurePolicy },
      })
      await retryAfterFailure(kube)
    },
    async remove(task) {
      await deleteChartObject(kube)
      let idleSinceMs: number | null = null
      await waitFor(world, task, 'the HelmChart object to disappear', async () => {
        if ((await kube.get(helmChart, name, namespace)) === null) return null
        const uninstalling = await kube.get(job, 'helm-delete-cilium', namespace)
        if (!jobStatus.parse(uninstalling?.status)?.succeeded) {
          idleSinceMs = null
          await letHelmJobStart(kube)
          return 'helm uninstalls Cilium'
        }
        idleSinceMs ??= clock.nowMs()
        if (clock.nowMs() - idleSinceMs >= remindAfterMs) {
          const annotations = { 'cni-migrate.io/uninstalled': new Date(clock.nowMs()).toISOString() }
          await patchIfThere(kube, { metadata: { annotations } })
          idleSinceMs = clock.nowMs()
        }
        return 'helm has uninstalled Cilium'
      })
    },
  }
}

/**
 * K3s' helm controller looks at its Job less and less often: up to two minutes pass between two looks. It looks at once when the
 * object changes. But it needs 3 s to delete the object, and uninstalls the release again if the object changes meanwhile.
 */
const remindAfterMs = 8_000

/** For a merge patch: K3s would go on asking a repository that stays beside a chart's content. */
const noSource = { chart: null, repo: null, version: null, chartContent: null }

/** The fields of a HelmChart object that say where its chart comes from. */
async function sourceOf(world: World, release: ChartRelease, existing: KubeObject | null, task: TaskContext) {
  const { chart, version } = release
  if ('repo' in chart) return (await copyInstead(world, release, task)) ?? { chart: name, repo: chart.repo, version }
  // The file may be gone since.
  const chartContent = String(valueAt(existing, 'spec.chartContent') ?? '')
  if (chartContent && sha256(Buffer.from(chartContent, 'base64')) === chart.sha256) return { chartContent }
  return { chartContent: (await packedChart(world, chart)).content.toString('base64') }
}

/** The run's copy, if the repository no longer gives the chart. */
async function copyInstead(world: World, { chart, version }: ChartRelease, task: TaskContext) {
  if (!('repo' in chart)) return null
  const copy = await world.lostChart?.(chart.repo, version)
  if (!copy) return null
  await task.note(
    `${toDo}chart`,
    `${chart.repo} did not deliver the chart, so migrate put its own copy into the HelmChart object kube-system/cilium, as chartContent. Before you upgrade Cilium, check that this object has chart, repo and version instead of chartContent`,
  )
  return { chartContent: Buffer.from(copy.content).toString('base64') }
}

/**
 * `bootstrap`: Cilium must be able to start before there is a network.
 * @param source the fields that say where the chart comes from
 */
export const helmChartObject = (source: object, values: string): KubeObject => ({
  ...helmChart,
  metadata: { name, namespace },
  spec: { ...source, targetNamespace: namespace, bootstrap: true, failurePolicy, valuesContent: values },
})

/**
 * Deletes the HelmChart object. K3s removes it once a Job has uninstalled the release. That Job must run on the host's
 * network (`bootstrap`): on Cilium's, it would cut itself off, and where agents crash it could not start.
 */
export async function deleteChartObject(kube: KubeApi): Promise<void> {
  const object = await kube.get(helmChart, name, namespace)
  if (object === null) return
  await kube.delete(helmChart, name, namespace)
  const { bootstrap } = z.object({ bootstrap: z.boolean().nullish() }).parse(object.spec ?? {})
  if (bootstrap === true) return
  // Only after the deletion: a change before it would install the chart again.
  await patchIfThere(kube, { spec: { bootstrap: true } })
}

async function patchIfThere(kube: KubeApi, patch: object): Promise<void> {
  await tolerating(404, () => kube.patch(helmChart, name, namespace, patch))
}
