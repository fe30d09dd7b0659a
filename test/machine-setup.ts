import { canRunNodes, installMissing } from '../src/lab/host.ts'
import { installPostgres } from './fleet/support/postgres.ts'

const packages = [
  ['iptables', '/usr/sbin/iptables-nft|/sbin/iptables-nft'],
  ['ipset', '/usr/sbin/ipset|/sbin/ipset'],
  ['conntrack', '/usr/sbin/conntrack|/sbin/conntrack'],
  ['nftables', '/usr/sbin/nft|/sbin/nft'],
  ['rust-coreutils', '/usr/bin/coreutils'],
  ['busybox', '/usr/bin/busybox|/bin/busybox'],
] as const

/** Programs of a node that tests run in namespaces of this machine. Where that cannot be, they say that they are skipped. */
export default async function setup(): Promise<void> {
  if (!canRunNodes()) return
  await installMissing(packages, 'tests of scripts for nodes run them here', console.log)
  // Here, because test files that run side by side can't both install it.
  await installPostgres(console.log)
}
