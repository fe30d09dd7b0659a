import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { readChart } from '../../access/kube/read.ts'
import { FailedError } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'
import { parseYaml, rewritten, sameValues, yamlText } from '../../base/yaml-text.ts'
import { readInstallation } from '../../cluster/cilium/installation.ts'
import { CLUSTER } from '../../engine/model.ts'
import { hasInstalledMarks } from '../../inventory/marks.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { asFormerlyRead } from '../../model/earlier-releases/chart-values.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { marksOf, parsedYaml, valuesWithoutSecrets, withSecrets } from '../../model/facts/secrets.ts'
import type { Backups, World } from '../../model/steps/world.ts'

const backup = 'cilium-values.json'
const texts = z.array(z.string())

/** The one that was saved last comes first. */
async function keptValues(backups: Backups): Promise<string[]> {
  const file = await backups.get(CLUSTER, backup)
  return file === null ? [] : texts.parse(parseJson(Buffer.from(file).toString()))
}

/**
 * Saves the present values of Cilium's chart in the run's backups.
 * @returns all that this run has saved, the present ones first
 */
export async function keepValues({ kube, backups }: Pick<World, 'kube' | 'backups'>): Promise<string[]> {
  const kept = await keptValues(backups)
  const present = (await readChart(kube))?.values
  if (present === undefined) return kept
  const all = [present, ...kept.filter((text) => text !== present)]
  if (!kept.includes(present)) await backups.put(CLUSTER, backup, Buffer.from(`${JSON.stringify(all, null, 2)}\n`))
  return all
}

/**
 * Finds the values that the plan's marks `installed` stand for: the oldest saved ones that look like the planned ones. Up to 0.33,
 * values that came back were moved to the front, so the last ones may be others.
 */
export function foundValuesOf(backups: Backups, inventory: Inventory, { kube }: Facts): Pick<World, 'foundValues'> {
  const planned = kube.cilium.chart?.values ?? ''
  if (!hasInstalledMarks(planned)) return {}
  const marks = marksOf(inventory)
  const isAsPlanned = (text: string) => sameValues(valuesWithoutSecrets(text, marks), planned)
  let found: string | undefined
  return { foundValues: async () => (found ??= (await keptValues(backups)).findLast(isAsPlanned)) }
}

/**
 * For the owner, before a rollback uninstalls a release that they have changed. helm's record differs from the HelmChart object after
 * a `helm upgrade` by hand, and after a Job that has failed.
 * @throws FailedError when the API does not give them
 */
export async function saveOwnersValues({ kube, backups }: Pick<World, 'kube' | 'backups'>): Promise<void> {
  const { error, declared, deployed } = await readInstallation(kube)
  if (error !== null)
    throw new FailedError(`Cilium's values could not be saved: ${error}`, { next: 'Repeat the command' })
  for (const [name, release] of Object.entries({ declared, deployed }))
    if (release) await backups.put(CLUSTER, `values-${name}.yaml`, Buffer.from(release.values))
}

/**
 * The values of a change, as they are sent: with their secrets, which are in the inventory, in the chart as it is, or in what this
 * run found earlier. Of the text that was planned, only what it says is used: helm reads YAML in another way than `migrate`, and
 * could find more in it. What the chart had before is sent as it was written.
 * @throws FailedError when a secret is in none of these
 */
export async function realValues(world: World, values: string): Promise<string> {
  const kept = await keepValues(world)
  const marks = marksOf(world.inventory, await world.foundValues?.())
  const real = withSecrets(values, marks, [...kept, ...kept.map(asFormerlyRead)])
  const wanted = parseYaml(real) ?? {}
  const [present] = kept
  const says = (text: string) => {
    const found = parsedYaml(text)
    return found !== undefined && isDeepStrictEqual(found ?? {}, wanted)
  }
  const saidFormerly = (text: string) =>
    parsedYaml(text) !== undefined && isDeepStrictEqual(asFormerlyRead(text), wanted)
  const known = kept.find(says) ?? kept.find(saidFormerly)
  return known ?? (present === undefined ? yamlText(wanted) : rewritten(present, wanted))
}
