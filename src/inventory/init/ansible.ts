import { defined } from '../../base/defined.ts'
import { limits, refusePast } from '../../base/files/limits.ts'
import type { Groups, Vars } from './ansible-groups.ts'
import { type Host, isLocal, keyFileOf } from './hosts.ts'

/*
 * Ansible's inventories, as far as they say how ssh reaches a host: docs.ansible.com/ansible/latest/inventory_guide. Templates
 * ({{ … }}) are not evaluated, and a vault is not opened.
 */

/** For each group its ancestors and itself, the widest first. */
function linesOfDescent(groups: Groups): (group: string) => readonly string[] {
  const parents = Map.groupBy(
    [...groups].flatMap(([parent, { children }]) => [...children].map((child) => ({ parent, child }))),
    ({ child }) => child,
  )
  return (group) => {
    const seen = new Set<string>()
    const line: string[] = []
    const climb = (name: string): void => {
      if (seen.has(name)) return
      seen.add(name)
      for (const { parent } of parents.get(name) ?? []) climb(parent)
      line.push(name)
    }
    climb(group)
    return line
  }
}

const sshKeys = [
  ...['host', 'user', 'port', 'private_key_file'].flatMap((key) => [`ansible_${key}`, `ansible_ssh_${key}`]),
  'ansible_ssh_common_args',
  'ansible_ssh_extra_args',
  'ansible_connection',
]
/** Other variables may be thousands, and would be copied for each host. */
const aboutSsh = (vars: Vars): Vars =>
  Object.fromEntries(sshKeys.filter((key) => key in vars).map((key) => [key, vars[key]]))

/** Servers first, as people name their groups: they know all nodes. */
const isServers = (group: string) => /server|master|control/i.test(group)

/**
 * The hosts that ssh can reach.
 * @param varsFile the content of `group_vars/NAME` or `host_vars/NAME` beside the inventory; empty where there is none
 */
export function ansibleHosts(file: string, groups: Groups, varsFile: (path: string) => Vars): Host[] {
  const entries = [...groups].flatMap(([group, { hosts }]) => [...hosts].map(([name, own]) => ({ name, group, own })))
  const lineOf = linesOfDescent(groups)
  const inInventory = new Map([...groups].map(([group, { vars }]) => [group, aboutSsh(vars)]))
  const inFiles = new Map<string, Vars>()
  const fileOf = (group: string): Vars =>
    inFiles.getOrInsertComputed(group, () => aboutSsh(varsFile(`group_vars/${group}`)))
  let memberships = 0
  const found = [...Map.groupBy(entries, ({ name }) => name)].map(([name, listed]) => {
    const all = listed.flatMap(({ group }) => {
      const line = lineOf(group)
      memberships += line.length
      refusePast(limits.memberships, memberships, file)
      return line
    })
    const its = [...new Set(['all', ...all])]
    const vars: Vars = Object.assign(
      {},
      ...its.map((group) => inInventory.get(group)),
      ...its.map(fileOf),
      ...listed.flatMap(({ own }) => own.map(aboutSsh)),
      varsFile(`host_vars/${name}`),
    )
    return { isServer: its.some(isServers), isHere: vars.ansible_connection === 'local', host: hostFrom(name, vars) }
  })
  return found
    .filter(({ isHere, host }) => !isHere && !isLocal(host.address))
    .toSorted((a, b) => Number(b.isServer) - Number(a.isServer))
    .map(({ host }) => host)
}

function hostFrom(name: string, vars: Vars): Host {
  const settingOf = (...keys: string[]): string | undefined =>
    keys
      .flatMap((key) => (typeof vars[key] === 'string' || typeof vars[key] === 'number' ? String(vars[key]) : []))
      .find((text) => text !== '' && !text.includes('{{') && !text.startsWith('$ANSIBLE_VAULT'))
  const [, address = name, portInName] = /^([^:]+|\[.+\]):(\d+)$/.exec(name) ?? []
  const isUnread = /\{\{|^\$ANSIBLE_VAULT/.test(String(vars.ansible_host ?? vars.ansible_ssh_host))
  const user = settingOf('ansible_user', 'ansible_ssh_user')
  const port = settingOf('ansible_port', 'ansible_ssh_port') ?? portInName
  const key = settingOf('ansible_ssh_private_key_file', 'ansible_private_key_file')
  const options = `${settingOf('ansible_ssh_common_args') ?? ''} ${settingOf('ansible_ssh_extra_args') ?? ''}`
  const proxyJump = /(?:ProxyJump[= ]|-J\s*)["']?([^\s"']+)/i.exec(options)?.[1]
  return {
    name,
    address: settingOf('ansible_host', 'ansible_ssh_host') ?? address.replace(/^\[(.+)\]$/, '$1'),
    ssh: defined({ user, port: port === undefined ? port : Number(port), identityFile: keyFileOf(key), proxyJump }),
    ...(isUnread
      ? { note: `${name}: its ansible_host is a template or in a vault, so the host's name is used as its SSH address` }
      : {}),
    ...(/ProxyCommand/i.test(options)
      ? { note: `${name}: Ansible uses a ProxyCommand. Put that ProxyCommand into ~/.ssh/config for this host` }
      : {}),
  }
}
