/** The slow tests, by the names under which they are run and recorded. */
import { join } from 'node:path'
import { InputError } from '../../src/base/errors.ts'
import type { Packages } from '../../src/lab/host.ts'
import { vmPackages } from '../../src/lab/vm/prepare.ts'
import { nameOfPart, type StoryName, stories } from '../core/stories.ts'

export const root = join(import.meta.dirname, '../..')

export type SlowTest = { name: string } & (
  | { kind: 'core'; file: string; story: StoryName; part: string }
  | { kind: 'drill' | 'real'; file: string; risk: string }
  | { kind: 'gate'; options: string[]; risk: string }
)

const core = Object.entries(stories).flatMap(([story, { parts }]) =>
  parts.map(
    (part): SlowTest => ({
      name: nameOfPart(story, part),
      kind: 'core',
      file: `test/core/${story}.real.test.ts`,
      story: story as StoryName,
      part: part.name,
    }),
  ),
)

const inFile =
  (kind: 'drill' | 'real') =>
  (name: string, risk: string, folder = 'lab'): SlowTest => ({
    name: `${kind}/${name}`,
    kind,
    file: `test/${folder}/${name}.${kind}.test.ts`,
    risk,
  })
const [drill, real] = [inFile('drill'), inFile('real')]

const gate = (name: string, options: string, risk: string): SlowTest => ({
  name: `gate/${name}`,
  kind: 'gate',
  options: options.split(' '),
  risk,
})

/** Beside the core, a test must have a risk that neither the core nor `.ci/run` covers. */
export const slowTests: readonly SlowTest[] = [
  ...core,
  gate('usual', '--destination usual', 'An add-on, an external database, or the hand-over to Argo CD or Flux breaks.'),
  gate('day-after', '--day-after', 'After the move, an upgrade of Cilium, a new node or a power cut breaks.'),
  gate(
    'from-servicelb',
    '--destination from-servicelb --servers 3',
    'Native routing, or a pool in place of ServiceLB, loses traffic.',
  ),
  gate(
    'host-gw-dual-stack',
    '--flannel-backend host-gw --dual-stack',
    'The move loses traffic with host-gw, or over IPv6.',
  ),
  gate(
    'wireguard',
    '--flannel-backend wireguard-native',
    'Traffic that flannel encrypted crosses the wire in clear text.',
  ),
  real('dead-member', 'The advice for a dead member of etcd does not remove it.'),
  real('firewall', "A host's firewall drops a flow on Cilium, and the run does not notice."),
  real('fleet', 'A fleet of real clusters does not survive the loss of a worker.'),
  real('flows', 'The recording misses a flow that Cilium drops.'),
  real('gateway-api', "The plan accepts CRDs of the Gateway API with which Cilium's operator fails."),
  real('hosts', 'The move fails with another kernel, cgroup v2, SELinux, AppArmor, or a network manager.'),
  real('metallb', 'A Service loses its address from MetalLB.'),
  real('rehearse', '`rehearse` fails on the facts of a real cluster.'),
  real('repairs', '`stuck-pods` does not free what finalizers hold.'),
  real('restore', "The manual's steps do not restore the etcd snapshot of a run."),
  real('sick', "A rollback needs Cilium's agents, or a node whose K3s can't start."),
  real('wary-servers', 'A probe makes sshd or MariaDB refuse its clients.'),
  real('watch', 'The pods of `watch` give Prometheus no metrics, or its alert does not fire.'),
  drill('guard-machine', "A guard's timer does not bring its node back, or does not outlast a reboot."),
  drill('installed', "A secret reaches a program's arguments, or a file, in a run of the installed package."),
  drill('orders', 'A fleet moves clusters in the wrong order, or goes on after failures.', 'fleet'),
  drill('update', "A run of a stored release can't be continued on nodes."),
  drill('vm', 'A practice node does not start as a virtual machine.'),
]

/** The tests with these names, or whose names begin with these kinds or stories, in the order given. No word chooses all. */
export function choose(words: readonly string[]): SlowTest[] {
  const chosen = words.flatMap((word) => {
    const found = slowTests.filter(({ name }) => `${name}/`.startsWith(`${word}/`))
    if (found.length > 0) return found
    throw new InputError(`there is no slow test ${word}`, { next: 'For their names: npm run test:slow -- --list' })
  })
  return [...new Set(words.length === 0 ? slowTests : chosen)]
}

const ownPackages: Record<string, Packages> = {
  'drill/vm': vmPackages,
  'real/hosts': vmPackages,
  'gate/usual': [['postgresql', '/usr/lib/postgresql']],
}
/** K3s publishes its images in this format. */
const zstd = ['zstd', '/usr/bin/zstd|/bin/zstd'] as const

/** What these tests need beyond the packages of every test with nodes. */
export const packagesOf = (tests: readonly SlowTest[]): Packages => [
  ...new Set(tests.flatMap(({ name, kind }) => [...(ownPackages[name] ?? []), ...(kind === 'drill' ? [] : [zstd])])),
]
