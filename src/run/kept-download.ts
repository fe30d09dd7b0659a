/** A run keeps the chart that a repository gave at its start, and uses that copy when the repository no longer does. */

import type { Nodes } from '../access/ssh/node.ts'
import { nullIfFailed } from '../base/errors.ts'
import { type Helm, helmHere } from '../cluster/chart/helm.ts'
import { CLUSTER, type Plan } from '../engine/model.ts'
import type { Facts } from '../model/facts/facts.ts'
import type { Backups, World } from '../model/steps/world.ts'
import { helmOnServer } from '../moves/stages/render.ts'
import { releaseOfPlan } from './kept-files.ts'

const nameOf = (version: string): string => `cilium-${version}.tgz`

export const helmsOf = (facts: Facts, nodes: Nodes): Helm[] => [helmHere, helmOnServer(facts, nodes) ?? []].flat()

/** null: no helm gets it. */
async function pulled(helms: readonly Helm[], repo: string, version: string): Promise<Uint8Array | null> {
  for (const helm of helms) {
    const packed = await helm.pull(repo, version).catch(nullIfFailed)
    if (packed !== null) return packed
  }
  return null
}

/** @param facts of the plan */
export async function keepDownload(
  { plan, facts, backups, helms }: { plan: Plan; facts: Facts; backups: Backups; helms: readonly Helm[] },
  note: (message: string) => void,
): Promise<void> {
  const release = releaseOfPlan(plan)
  // A HelmChart object without a version holds its chart.
  if (release === undefined || !('repo' in release.chart) || facts.kube.cilium.chart?.version === null) return
  const { repo } = release.chart
  // A helm that got nothing for the plan would only take its time again.
  const able = facts.chart === undefined ? helms : helms.filter(({ where }) => where === facts.chart?.renderedOn)
  const packed = await pulled(able, repo, release.version)
  if (packed !== null) await backups.put(CLUSTER, nameOf(release.version), packed)
  else
    note(
      `the run keeps no copy of the chart, because helm is missing or could not download it. So ${repo} must be reachable whenever the run changes Cilium's values`,
    )
}

export const lostChartOf =
  (backups: Backups, helms: readonly Helm[]): NonNullable<World['lostChart']> =>
  async (repo, version) => {
    const content = await backups.get(CLUSTER, nameOf(version))
    if (content === null || (await pulled(helms, repo, version)) !== null) return null
    return { path: backups.pathOf(CLUSTER, nameOf(version)), content }
  }
