import ipaddr from 'ipaddr.js'
import { shellFile } from '../../base/shell-file.ts'
import { yamlText } from '../../base/yaml-text.ts'
import { ipv6Of, network } from '../layout.ts'
import type { OwnFile } from '../own-file.ts'

/** Debian's packages, and scripts that run in the root file system after they are installed. */
export interface Additions {
  packages: readonly string[]
  recipes: readonly string[]
}

interface Kind extends Additions {
  /** The system whose habits it has. */
  like: string
  habits: string
  /** Only a virtual machine gets it: a container would load its policy into this machine's kernel. */
  security: Additions & { name: string; kernelArguments: string }
  /** The settings of its network manager. */
  uplink(addresses: readonly Address[]): OwnFile
  /** Switches its firewall on, also for later boots. */
  firewallOn: readonly [string, ...string[]]
}

interface Address {
  family: 'ipv4' | 'ipv6'
  withPrefix: string
  gateway: string
}

export const hostKinds = {
  'ubuntu-like': {
    like: 'Ubuntu',
    habits: 'netplan with systemd-networkd, udev, ufw',
    packages: ['netplan.io', 'udev', 'ufw'],
    recipes: [shellFile(import.meta.url, './ubuntu-like.sh')],
    security: {
      name: 'AppArmor',
      packages: ['apparmor'],
      recipes: [],
      kernelArguments: 'apparmor=1 security=apparmor',
    },
    uplink: (addresses) => ({ path: '/etc/netplan/50-lab.yaml', content: netplan(addresses), mode: 0o600 }),
    firewallOn: ['ufw', '--force', 'enable'],
  },
  'rhel-like': {
    like: 'RHEL',
    habits: 'NetworkManager, udev, firewalld, rp_filter=1, no tc',
    packages: ['network-manager', 'udev', 'firewalld'],
    recipes: [shellFile(import.meta.url, './rhel-like.sh')],
    security: {
      name: 'SELinux',
      packages: ['selinux-policy-default', 'auditd'],
      recipes: [shellFile(import.meta.url, './selinux.sh')],
      kernelArguments: 'selinux=1 security=selinux',
    },
    uplink: (addresses) => ({
      path: '/etc/NetworkManager/system-connections/eth0.nmconnection',
      content: keyfile(addresses),
      mode: 0o600,
    }),
    firewallOn: ['systemctl', 'enable', '--quiet', '--now', 'firewalld.service'],
  },
} as const satisfies Record<string, Kind>
export type HostKind = keyof typeof hostKinds
export const hostKindNames = Object.keys(hostKinds) as [HostKind, ...HostKind[]]

const inContainer = shellFile(import.meta.url, './in-container.sh')

/** What a node of this kind has besides the common root file system. */
export function additionsOf(kind: HostKind, isVm: boolean): Additions {
  const { packages, recipes, security } = hostKinds[kind]
  return isVm
    ? { packages: [...packages, ...security.packages], recipes: [...recipes, ...security.recipes] }
    : { packages, recipes: [...recipes, inContainer] }
}

/** One sentence that says what such nodes have, and what they are not. */
export function hostText(nodes: readonly string[], kind: HostKind, isVm: boolean): string {
  const { like, habits, security } = hostKinds[kind]
  const confined = isVm ? `, ${security.name}` : `. ${security.name} needs --vm`
  return `${nodes.join(', ')}: not ${like}, but Debian 12 with ${habits}${confined}`
}

/** The file that gives eth0 to the node's network manager. */
export function uplinkFile(kind: HostKind, address: string, dualStack: boolean): OwnFile {
  const { gateway, prefixLength } = network
  const ipv4: Address = { family: 'ipv4', withPrefix: `${address}/${prefixLength}`, gateway }
  const ipv6: Address = { family: 'ipv6', withPrefix: `${ipv6Of(address)}/64`, gateway: ipv6Of(gateway) }
  return hostKinds[kind].uplink(dualStack ? [ipv4, ipv6] : [ipv4])
}

function netplan(addresses: readonly Address[]): string {
  const eth0 = {
    addresses: addresses.map(({ withPrefix }) => withPrefix),
    routes: addresses.map(({ gateway }) => ({ to: 'default', via: gateway })),
  }
  return yamlText({ network: { version: 2, renderer: 'networkd', ethernets: { eth0 } } })
}

function keyfile(addresses: readonly Address[]): string {
  const section = (family: Address['family']) => {
    const own = addresses.find((address) => address.family === family)
    if (own === undefined) return `[${family}]\nmethod=link-local\n`
    return `[${family}]\nmethod=manual\naddress1=${own.withPrefix},${own.gateway}\ndns=${own.gateway}\n`
  }
  // With MPTCP, NetworkManager would loosen rp_filter.
  const connection = '[connection]\nid=eth0\ntype=ethernet\ninterface-name=eth0\nmptcp-flags=1\n'
  return [connection, section('ipv4'), section('ipv6')].join('\n')
}

/** firewalld's zone for sources that may do anything. */
export function trustedZone(ranges: readonly string[]): OwnFile {
  const sources = [...new Set(ranges)].filter((range) => ipaddr.isValidCIDR(range))
  const lines = ['<zone target="ACCEPT">', ...sources.map((range) => `  <source address="${range}"/>`), '</zone>', '']
  return { path: '/etc/firewalld/zones/trusted.xml', content: lines.join('\n'), mode: 0o644 }
}
