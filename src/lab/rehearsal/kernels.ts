import semver from 'semver'
import type { Lab } from '../lab.ts'
import type { Rehearsal } from './rehearsal.ts'

type Kernels = Rehearsal['kernels']

/** @param own this machine's kernel, which containers share */
export function kernelsOfCopy(
  nodes: Lab['nodes'],
  originals: ReadonlyMap<string, { name: string; host: { kernel: string } }>,
  own: string,
): Kernels {
  return nodes.flatMap(({ name, vm }) => {
    const original = originals.get(name)
    if (original === undefined) return []
    const machine = vm === undefined ? 'container' : vm.isEmulated ? 'emulated machine' : 'virtual machine'
    return {
      node: name,
      kernel: vm?.kernel ?? own,
      machine,
      original: original.name,
      originalKernel: original.host.kernel,
    }
  })
}

function seriesOf(kernel: string): string {
  const version = semver.coerce(kernel)
  return version === null ? kernel : `${version.major}.${version.minor}`
}

/** What a rehearsal has not tested: the series of Linux that the cluster has and the copy had not. */
export function kernelsNotTried(ofCluster: readonly string[], copy: Kernels): string[] {
  const tried = new Set(copy.map(({ kernel }) => seriesOf(kernel)))
  const others = [...new Set(ofCluster.map(seriesOf))].filter((series) => !tried.has(series))
  return others.length === 0 || copy.length === 0
    ? []
    : [`the cluster runs Linux ${others.join(', ')}, and no node of the copy did. To try it: --vm NODE=KERNEL`]
}
