import { readFileSync, writeFileSync } from 'node:fs'
import semver from 'semver'
import { parseDocument } from 'yaml'
import { chosenK3s } from '../../../src/cli/lab-k3s.ts'
import { components } from '../../../src/lab/components.ts'
import { isKit } from '../../../src/lab/kit.ts'
import { down, type Lab, type LabOptions, list, up } from '../../../src/lab/lab.ts'
import type { RealK3s } from '../../../src/lab/real-k3s.ts'
import { quietCronJob, servicesServed } from './workload.ts'

/** The lab of that name, if there is one: also of a test that was killed. */
export async function takeDown(name: string): Promise<void> {
  if (list().some((one) => one.name === name)) await down(name)
}

function namedK3s() {
  const { REAL_K3S, REAL_IMAGES, REAL_CHART, REAL_INVENTORY } = process.env
  return chosenK3s({ k3s: REAL_K3S, images: REAL_IMAGES, chart: REAL_CHART, inventory: REAL_INVENTORY })
}

export async function realK3s(): Promise<RealK3s> {
  const k3s = await namedK3s()
  if (isKit(k3s)) throw new Error('REAL_K3S is not set')
  return typeof k3s === 'function' ? await k3s() : k3s
}

/** With the imitation of K3s, or with the real one that `npm run test:real` names. In its inventory, a move restarts pods. */
export async function freshLab(options: LabOptions & { name: string }): Promise<Lab> {
  await takeDown(options.name)
  const k3s = await namedK3s()
  const lab = await up(isKit(k3s) ? options : { ...options, k3s })
  if (options.twin === undefined) avoidIpBlockFault(lab)
  letPodsRestart(lab)
  return lab
}

function letPodsRestart({ inventoryFile }: Lab): void {
  const inventory = parseDocument(readFileSync(inventoryFile, 'utf8'))
  inventory.deleteIn(['cilium', 'podCidr'])
  writeFileSync(inventoryFile, inventory.toString())
}

/** The usual workload has policies with an ipBlock, for which pre-flight refuses these releases (CVE-2026-56743). */
function avoidIpBlockFault({ inventoryFile }: Lab): void {
  const inventory = parseDocument(readFileSync(inventoryFile, 'utf8'))
  if (!semver.satisfies(String(inventory.getIn(['cilium', 'version'])), '1.19.0 - 1.19.4')) return
  inventory.setIn(['cilium', 'values', 'clustermesh', 'policyDefaultLocalCluster'], false)
  writeFileSync(inventoryFile, inventory.toString())
}

/** So that the whole of it can be compared: no pods of a CronJob come and go, and no metrics or helm Jobs of K3s' components. */
export async function quietLab(options: LabOptions & { name: string }): Promise<Lab> {
  const lab = await freshLab({ disabled: components, ...options })
  await quietCronJob(lab)
  await servicesServed(lab)
  return lab
}
