/** The slow tests, by the names under which they are run and recorded. */
import { globSync } from 'node:fs'
import { basename, join } from 'node:path'
import { InputError } from '../../src/base/errors.ts'
import type { Packages } from '../../src/lab/host.ts'
import { vmPackages } from '../../src/lab/vm/prepare.ts'

export const root = join(import.meta.dirname, '../..')

export type SlowTest = { name: string } & (
  | { kind: 'drill' | 'real'; file: string; env?: Record<string, string> }
  | { kind: 'gate'; options: string[] }
)

const filesOf = (kind: 'drill' | 'real'): SlowTest[] =>
  globSync(`test/**/*.${kind}.test.ts`, { cwd: root })
    .sort()
    .map((file) => ({ name: `${kind}/${basename(file, `.${kind}.test.ts`)}`, kind, file }))

const gate = (name: string, ...options: string[]): SlowTest => ({ name: `gate/${name}`, kind: 'gate', options })

export const slowTests: readonly SlowTest[] = [
  ...filesOf('drill'),
  ...filesOf('real'),
  { name: 'real/hosts-wireguard', kind: 'real', file: 'test/lab/hosts.real.test.ts', env: { REAL_WIREGUARD: '1' } },
  gate('vxlan'),
  gate('vxlan-dual-stack', '--dual-stack'),
  gate('host-gw', '--flannel-backend', 'host-gw'),
  gate('host-gw-dual-stack', '--flannel-backend', 'host-gw', '--dual-stack'),
  gate('wireguard', '--flannel-backend', 'wireguard-native'),
  gate('three-servers', '--servers', '3', '--seed', '3'),
  gate('three-servers-seed-1', '--servers', '3', '--seed', '1'),
  gate('usual', '--destination', 'usual'),
  gate('from-servicelb', '--destination', 'from-servicelb', '--servers', '3'),
  gate('old-iptables', '--old-iptables', 'legacy', 'bundled'),
  gate('day-after', '--day-after', 'kube-proxy'),
  gate('day-after-without-kube-proxy', '--day-after', 'cilium'),
  ...['1', '2', '3'].map((seed) => gate(`seed-${seed}`, '--seed', seed)),
]

/** What each release must pass: docs/testing.md#the-core */
export const core: readonly string[] = [
  'gate/usual',
  'gate/from-servicelb',
  'real/earlier-release',
  'real/in-place-faults',
  'real/sick-servers',
  'real/all-at-once',
]

/** The tests with these names or of these kinds, or the `core`, in the order given. No word chooses all. */
export function choose(words: readonly string[]): SlowTest[] {
  const named = words.flatMap((word) => (word === 'core' ? core : word))
  const chosen = named.flatMap((word) => {
    const found = slowTests.filter(({ name, kind }) => word === name || word === kind)
    if (found.length > 0) return found
    throw new InputError(`there is no slow test ${word}`, { next: 'For their names: npm run test:slow -- --list' })
  })
  return [...new Set(words.length === 0 ? slowTests : chosen)]
}

const ownPackages: Record<string, Packages> = {
  'drill/vm': vmPackages,
  'real/vm': vmPackages,
  'real/hosts': vmPackages,
  'real/hosts-wireguard': vmPackages,
  'gate/usual': [['postgresql', '/usr/lib/postgresql']],
  'real/moved-pods': [['ethtool', '/usr/sbin/ethtool|/sbin/ethtool']],
}
/** K3s publishes its images in this format. */
const zstd = ['zstd', '/usr/bin/zstd|/bin/zstd'] as const

/** What these tests need beyond the packages of every test with nodes. */
export const packagesOf = (tests: readonly SlowTest[]): Packages => [
  ...new Set(tests.flatMap(({ name, kind }) => [...(ownPackages[name] ?? []), ...(kind === 'drill' ? [] : [zstd])])),
]
