/** The image of the Job with which K3s installs and changes Cilium's release. The Job runs on any of the servers. */
import { z } from 'zod'
import type { Nodes } from '../../access/ssh/node.ts'
import { script } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import { inFull } from '../../cluster/chart/manifests.ts'
import { imageName } from '../../cluster/values/chart-facts.ts'
import type { Finding } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, type Check, firstFew } from '../../model/steps/finding.ts'

/** By server. null: its K3s does not tell. */
export const jobImagesSchema = z.record(z.string(), imageName.nullable())
type JobImages = z.infer<typeof jobImagesSchema>

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Read once, for a plan in which K3s runs that Job. */
    jobImages?: JobImages
  }
}

const askScript = shellFile(import.meta.url, './ask-job-image.sh')

/** As K3s chooses it (pkg/cli/server/server.go): by a flag, or else the one that it was built with, from its default registry. */
async function jobImageOf(nodes: Nodes, { name, unit, k3s: { flags } }: NodeFacts): Promise<string | null> {
  const given = flags['helm-job-image']?.value
  if (given !== undefined) return imageName.safeParse(inFull(given)).data ?? null
  const asking = script('ask-job-image', askScript, [String(unit.mainPid), flags['data-dir']?.value ?? ''])
  const outcome = await nodes.get(name).run({ ...asking, mode: 'read', timeoutMs: 30_000 })
  if (outcome.kind !== 'exited' || !/^rancher\/klipper-helm:v[\d.]{1,20}-build\d{8}\n$/.test(outcome.stdout))
    return null
  const registry = flags['system-default-registry']?.value || 'docker.io'
  return imageName.safeParse(`${registry}/${outcome.stdout.trim()}`).data ?? null
}

export async function askJobImages(
  nodes: Nodes,
  facts: Facts,
  { install }: CiliumSettings,
): Promise<JobImages | undefined> {
  if (install !== 'helm-chart-object') return undefined
  const servers = Object.values(facts.nodes).filter(({ unit }) => unit.role === 'server')
  return Object.fromEntries(await Promise.all(servers.map(async (node) => [node.name, await jobImageOf(nodes, node)])))
}

/** During an upgrade of K3s, the server that creates the Job may name another image than the one that runs it. */
export function jobImagesOn({ jobImages = {} }: Facts, { install }: CiliumSettings, node: string): string[] {
  if (install !== 'helm-chart-object' || !Object.hasOwn(jobImages, node)) return []
  return [...new Set(Object.values(jobImages).filter((image) => image !== null))]
}

export const pullsJobImage: Check = about('helm-job-image', "the run pulls the image of K3s' helm Job in advance")

export function jobImageKnown({ jobImages }: Facts, { install }: CiliumSettings): Finding[] {
  if (install !== 'helm-chart-object' || jobImages === undefined) return []
  const known = [...new Set(Object.values(jobImages).filter((image) => image !== null))]
  if (known.length > 0) return [pullsJobImage.fine(firstFew(known))]
  return [
    pullsJobImage.unsure(
      `K3s on ${firstFew(Object.keys(jobImages))} does not tell which image its helm Job has, so the Job pulls it when it starts`,
      "make sure that every server has rancher/klipper-helm of its K3s release, or can pull it. It is in K3s' air-gap archive",
    ),
  ]
}
