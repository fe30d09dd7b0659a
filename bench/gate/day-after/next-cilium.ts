/** The Cilium that the owner upgrades to: the series after the one that the move installs. */
import semver from 'semver'
import { InputError } from '../../../src/base/errors.ts'
import { download, localK3s } from '../../../src/cli/lab-k3s.ts'
import { seriesOf } from '../../../src/cluster/cilium/releases.ts'
import type { Chart } from '../../../src/lab/download/chart.ts'
import { isKit } from '../../../src/lab/kit.ts'
import { defaultCilium } from '../../../src/lab/state.ts'

export interface NextCilium {
  chart: Chart
  archives: readonly string[]
}

interface Flags {
  k3s: string
  images?: string
  nextChart?: string
  nextImages?: string
}

const giveFiles = { next: 'Use --next-chart FILE --next-images DIR' }

/** @throws InputError when there is none, or the given chart is of another series */
export async function nextCilium(
  { k3s, images, nextChart, nextImages }: Flags,
  installed: string,
): Promise<NextCilium> {
  const series = semver.inc(installed, 'minor') ?? ''
  const isGiven = [images, nextImages, nextChart].some(Boolean)
  if (isGiven && !(images && nextImages && nextChart))
    throw new InputError('without a network, the day after needs the files of both releases of Cilium', {
      next: 'Use --images DIR --chart FILE --next-images DIR --next-chart FILE',
    })
  const found = isGiven ? await localK3s({ k3s, images: nextImages, chart: nextChart }) : await downloaded(k3s, series)
  if (found === undefined || isKit(found) || found.chart === undefined)
    throw new InputError('the day after needs the chart of the next series', giveFiles)
  if (!semver.satisfies(found.chart.version, `~${series}`))
    throw new InputError(`Cilium ${found.chart.version} is not of the series after ${installed}`, giveFiles)
  return { chart: found.chart, archives: found.archives }
}

function downloaded(k3s: string, series: string) {
  const version = seriesOf(series)?.newest
  if (version === undefined || semver.prerelease(version))
    throw new InputError(`no release of Cilium from ${series} on is known`, { next: 'Name an earlier one: --cilium' })
  return download(k3s, { ...defaultCilium, version })
}
