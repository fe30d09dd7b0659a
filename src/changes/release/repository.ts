/** Whether the servers reach the chart's repository. K3s' Job downloads the chart on any of them, at each change of the release. */
import { z } from 'zod'
import type { Nodes } from '../../access/ssh/node.ts'
import { script } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import { serversOf } from '../../cluster/k3s/flag-checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check, firstFew, orFine } from '../../model/steps/finding.ts'

export const repositorySchema = z.object({
  url: z.string(),
  /** null: the server gave none. */
  servers: z.array(z.object({ name: z.string(), curlExitCode: z.int().nullable() })),
})
type Repository = z.infer<typeof repositorySchema>

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Read once, for a plan in which K3s downloads the chart. */
    repository?: Repository
  }
}

const askScript = shellFile(import.meta.url, './ask-repository.sh')

/** A HelmChart object without a version holds its chart. */
const repositoryOf = ({ kube }: Facts, { install, chart }: CiliumSettings): string | undefined =>
  install === 'helm-chart-object' && 'repo' in chart && kube.cilium.chart?.version !== null ? chart.repo : undefined

export async function askRepository(
  nodes: Nodes,
  facts: Facts,
  cilium: CiliumSettings,
): Promise<Repository | undefined> {
  const url = repositoryOf(facts, cilium)
  if (url === undefined) return undefined
  const servers = serversOf(facts).map(async ({ name, unit }) => {
    const asking = script('ask-repository', askScript, [url, String(unit.mainPid)])
    const outcome = await nodes.get(name).run({ ...asking, mode: 'read', timeoutMs: 30_000 })
    const isCode = outcome.kind === 'exited' && /^\d{1,3}\n$/.test(outcome.stdout)
    return { name, curlExitCode: isCode ? Number(outcome.stdout) : null }
  })
  return { url, servers: await Promise.all(servers) }
}

const withoutCurl = 127
const curlErrors: Readonly<Record<number, string>> = {
  5: "the proxy's name does not resolve",
  6: "the repository's name does not resolve",
  7: 'no connection',
  22: 'the repository does not serve index.yaml',
  28: 'no answer in 10 s',
  60: "the repository's certificate is not trusted",
}

export const reachesRepository: Check = about('chart-repository', "the servers reach the chart's repository")

/** The Job is a pod, with certificates and a resolver of its own. So its owner may know better, and accept this. */
export function repositoryReached(facts: Facts, cilium: CiliumSettings): Finding[] {
  const { repository } = facts
  if (repository === undefined || repository.url !== repositoryOf(facts, cilium)) return []
  const { url, servers } = repository
  const fix = facts.kube.cilium.chart
    ? 'let the servers reach the repository before the run'
    : `let the servers reach the repository, or name the chart's file as cilium.chart.path. To get that file: helm pull cilium --repo ${url} --version ${cilium.version}`
  const found = [...Map.groupBy(servers, ({ curlExitCode }) => curlExitCode)].flatMap(([code, those]) => {
    if (code === 0) return []
    const names = firstFew(those.map(({ name }) => name))
    if (code === null || code === withoutCurl)
      return reachesRepository.unsure(
        `curl did not run on ${names}, so it is not known whether K3s gets the chart from ${url}`,
        fix,
      )
    const why = curlErrors[code] ?? `curl exited with ${code}`
    return reachesRepository.harms(
      ['chart-unreachable'],
      `${names} can't reach ${url} (${why}). K3s downloads Cilium's chart there, so the run would stop`,
      fix,
    )
  })
  return orFine(found, reachesRepository, url)
}
