import { existsSync, readFileSync } from 'node:fs'
import { release } from 'node:os'
import type { TestProject } from 'vitest/node'
import { canRunNodes, installMissing } from '../src/lab/host.ts'
import { installPostgres } from './fleet/support/postgres.ts'
import { standin } from './lab/support/standin.ts'
import { installChromium } from './support/chromium.ts'
import { buildProgram } from './support/program.ts'

const packages = [
  ['iptables', '/usr/sbin/iptables-nft|/sbin/iptables-nft'],
  ['ipset', '/usr/sbin/ipset|/sbin/ipset'],
  ['conntrack', '/usr/sbin/conntrack|/sbin/conntrack'],
  ['nftables', '/usr/sbin/nft|/sbin/nft'],
  ['rust-coreutils', '/usr/bin/coreutils'],
  ['busybox', '/usr/bin/busybox|/bin/busybox'],
] as const

const isUbuntu = existsSync('/etc/os-release') && /^ID=ubuntu$/m.test(readFileSync('/etc/os-release', 'utf8'))

/** For the nodes of test/cluster/in-place/support. */
const handoverPackages = [
  ['iproute2', '/usr/sbin/tc|/sbin/tc'],
  ['curl', '/usr/bin/curl'],
  ['python3', '/usr/bin/python3'],
  ['openssl', '/usr/bin/openssl'],
  ['systemd', '/lib/systemd/systemd-sysctl'],
  ['containernetworking-plugins', '/usr/lib/cni/bridge'],
  ...Object.entries(standin.build.packages),
  // Ubuntu has a bpftool for each kernel.
  isUbuntu
    ? [`linux-tools-${release()}`, `/usr/lib/linux-tools/${release()}/bpftool`]
    : ['bpftool', '/usr/sbin/bpftool'],
] as const

/** Programs of a node that tests run in namespaces of this machine. Where that cannot be, they say that they are skipped. */
export default async function setup({ name }: TestProject): Promise<void> {
  if (!canRunNodes()) return
  await installMissing(packages, 'tests of scripts for nodes run them here', console.log)
  // Here, because test files that run side by side can't both install it.
  await installPostgres(console.log)
  // Here, because no test's time limit has room for a build.
  await buildProgram()
  if (name !== 'machine') return
  await installMissing(handoverPackages, 'the handover runs here with them', console.log)
  await installChromium()
}
