import { satisfies } from 'semver'
import { download, localK3s } from '../../../src/cli/lab-k3s.ts'
import { components } from '../../../src/lab/components.ts'
import { isKit } from '../../../src/lab/kit.ts'
import { down, type Lab, type LabOptions, list, up } from '../../../src/lab/lab.ts'
import type { RealK3s } from '../../../src/lab/real-k3s.ts'
import { defaultCilium } from '../../../src/lab/state.ts'
import { accept, editInventory } from './edit-inventory.ts'
import { quietCronJob, servicesServed } from './workload.ts'

/** The lab of that name, if there is one: also of a test that was killed. */
export async function takeDown(name: string): Promise<void> {
  if (list().some((one) => one.name === name)) await down(name)
}

/** The K3s and Cilium that the variables name, as the gate's options do. */
export async function realK3s(): Promise<RealK3s> {
  const { REAL_K3S, REAL_IMAGES, REAL_CHART, REAL_CILIUM = defaultCilium.version } = process.env
  const given = await localK3s({ k3s: REAL_K3S, images: REAL_IMAGES, chart: REAL_CHART })
  if (!REAL_K3S || (given !== undefined && isKit(given))) throw new Error('REAL_K3S must name a real K3s')
  return given ?? (await download(REAL_K3S, { ...defaultCilium, version: REAL_CILIUM }))
}

/** With the stand-in, or with the real one that REAL_K3S names. In its inventory, a move restarts pods. */
export async function freshLab(options: LabOptions & { name: string }): Promise<Lab> {
  await takeDown(options.name)
  const lab = await up(process.env.REAL_K3S ? { ...options, k3s: await realK3s() } : options)
  if (options.twin === undefined) avoidIpBlockFault(lab)
  editInventory(lab, (inventory) => inventory.deleteIn(['cilium', 'podCidr']))
  accept(lab, 'policies-paused')
  return lab
}

/** The usual workload has policies with an ipBlock, for which pre-flight refuses these releases (CVE-2026-56743). */
export function avoidIpBlockFault(lab: Lab): void {
  editInventory(lab, (inventory) => {
    if (satisfies(String(inventory.getIn(['cilium', 'version'])), '1.19.0 - 1.19.4'))
      inventory.setIn(['cilium', 'values', 'clustermesh', 'policyDefaultLocalCluster'], false)
  })
}

/** So that the whole of it can be compared: no pods of a CronJob come and go, and no metrics or helm Jobs of K3s' components. */
export async function quietLab(options: LabOptions & { name: string }): Promise<Lab> {
  const lab = await freshLab({ disabled: components, ...options })
  await quietCronJob(lab)
  await servicesServed(lab)
  return lab
}
