import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { readChart } from '../../access/kube/read.ts'
import { FailedError } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'
import { parseYaml, rewritten, yamlText } from '../../base/yaml-text.ts'
import { readInstallation } from '../../cluster/cilium/installation.ts'
import { CLUSTER } from '../../engine/model.ts'
import { asFormerlyRead } from '../../model/earlier-releases/chart-values.ts'
import { marksOf, parsedYaml, withSecrets } from '../../model/facts/secrets.ts'
import type { World } from '../../model/steps/world.ts'

const backup = 'cilium-values.json'
const texts = z.array(z.string())

/**
 * Saves the present values of Cilium's chart in the run's backups.
 * @returns all that this run has saved, the present ones first
 */
export async function keepValues({ kube, backups }: Pick<World, 'kube' | 'backups'>): Promise<string[]> {
  const file = await backups.get(CLUSTER, backup)
  const kept = file === null ? [] : texts.parse(parseJson(Buffer.from(file).toString()))
  const present = (await readChart(kube))?.values
  if (present === undefined || present === kept[0]) return kept
  const all = [present, ...kept.filter((text) => text !== present)]
  await backups.put(CLUSTER, backup, Buffer.from(`${JSON.stringify(all, null, 2)}\n`))
  return all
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
  const real = withSecrets(values, marksOf(world.inventory), [...kept, ...kept.map(asFormerlyRead)])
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
