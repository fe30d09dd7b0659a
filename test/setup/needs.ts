/** All that tests with nodes install or change on a machine. */
import { existsSync, readFileSync } from 'node:fs'
import { release } from 'node:os'
import { InputError } from '../../src/base/errors.ts'
import {
  hostPackages,
  installMissing,
  missingModules,
  missingPackages,
  type Packages,
  prepareHost,
} from '../../src/lab/host.ts'
import { hasPostgres, installPostgres } from '../fleet/support/postgres.ts'
import { standin } from '../lab/support/standin.ts'
import { chromiumPlaces } from '../support/chromium.ts'
import { downloadOldIptables, oldIptables } from './old-iptables.ts'
import {
  busybox,
  fetchBusybox,
  fetchHelm,
  fetchPromtool,
  fetchSshd,
  fetchUfw,
  helm,
  helmVersion,
  onPath,
  promtool,
  sshd,
  toolsFolder,
  ufwRoot,
} from './tools.ts'

const isUbuntu = existsSync('/etc/os-release') && /^ID=ubuntu$/m.test(readFileSync('/etc/os-release', 'utf8'))

const packages: Packages = [
  ...hostPackages,
  ...Object.entries(standin.build.packages),
  // What scripts for nodes call.
  ['iptables', '/usr/sbin/iptables-nft|/sbin/iptables-nft'],
  ['ipset', '/usr/sbin/ipset|/sbin/ipset'],
  ['conntrack', '/usr/sbin/conntrack|/sbin/conntrack'],
  ['nftables', '/usr/sbin/nft|/sbin/nft'],
  ['rust-coreutils', '/usr/bin/coreutils'],
  ['busybox', '/usr/bin/busybox|/bin/busybox'],
  // For the nodes of test/moves/in-place/support.
  ['curl', '/usr/bin/curl'],
  ['python3', '/usr/bin/python3'],
  ['openssl', '/usr/bin/openssl'],
  ['systemd', '/lib/systemd/systemd-sysctl'],
  ['containernetworking-plugins', '/usr/lib/cni/bridge'],
  // Ubuntu has a bpftool for each kernel.
  isUbuntu
    ? [`linux-tools-${release()}`, `/usr/lib/linux-tools/${release()}/bpftool`]
    : ['bpftool', '/usr/sbin/bpftool'],
  // For Go's race detector.
  ['gcc', '/usr/bin/gcc'],
  ['git', '/usr/bin/git'],
  ['shellcheck', onPath('shellcheck') ?? '/usr/bin/shellcheck'],
  ['chromium', chromiumPlaces.join('|')],
]

export interface Change {
  /** Completes "This will". */
  what: string
  make(): Promise<void>
}

const moduleChanges = {
  overlay: 'load the kernel module overlay',
  br_netfilter:
    "load the kernel module br_netfilter, and set net.bridge.bridge-nf-call-* to 0, so that this machine's bridges work as before",
}

/**
 * What this machine still lacks. It only looks.
 * @throws InputError if something is missing that can't be installed here
 */
export function neededChanges(morePackages: Packages = []): Change[] {
  const all = [...packages, ...morePackages]
  const missing = missingPackages(all)
  const changes: Change[] = []
  const add = (what: string, make: Change['make']) => changes.push({ what, make })

  if (missing.length > 0)
    add(`install with apt-get: ${missing.join(', ')}`, () => installMissing(all, 'tests run them', console.log))
  if (!hasPostgres()) add('install postgresql with apt-get, and start no server', () => installPostgres(console.log))
  if (!existsSync(promtool)) add(`download promtool with apt-get into ${toolsFolder}`, fetchPromtool)
  if (!existsSync(sshd)) add(`download sshd with apt-get into ${toolsFolder}`, fetchSshd)
  if (!busybox()) add(`download BusyBox with apt-get into ${toolsFolder}`, fetchBusybox)
  if (!existsSync(ufwRoot)) add(`download ufw with apt-get into ${toolsFolder}`, fetchUfw)
  if (!existsSync(oldIptables))
    add(`download Debian 11's iptables with apt-get into ${toolsFolder}`, downloadOldIptables)
  if (changes.length > 0 && onPath('apt-get') === null)
    throw new InputError(
      `this machine has no apt-get, and the tests must ${changes.map(({ what }) => what).join('; ')}`,
      {
        next: 'Use a virtual machine with Debian or Ubuntu. Nothing was changed.',
      },
    )

  if (!existsSync(helm)) {
    if (onPath('micromamba') === null)
      throw new InputError("helm is missing, and the tests of Cilium's chart run it", {
        next: 'Put helm on the PATH, or micromamba, which can download it. Nothing was changed.',
      })
    add(`download helm ${helmVersion} from conda-forge into ${toolsFolder}`, fetchHelm)
  }
  for (const name of missingModules()) add(moduleChanges[name], () => prepareHost(console.log))
  return changes
}
