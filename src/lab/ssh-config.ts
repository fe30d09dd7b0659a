/** A lab's addresses are common in people's own networks. So no ssh configuration of a lab may use them outside its namespace. */
import { commandLine } from '../base/quote.ts'
import { labDir, namespaceOf, type PlannedNode } from './layout.ts'

const relay = 'exec 3<>"/dev/tcp/$0/$1" || exit; cat <&3 & exec cat >&3'

/** The last lines of a configuration. From any other network, ssh connects in the lab's. Once that is gone, it fails. */
export function onlyInLab(lab: string): string {
  const namespace = `/run/netns/${namespaceOf(lab, 'operator')}`
  return `Match !exec "env test /proc/self/ns/net -ef ${namespace}"
  ProxyCommand ${commandLine(['nsenter', `--net=${namespace}`, '--', 'bash', '-c', relay])} %h %p
`
}

/** For `ssh -F`: it knows the nodes by their names. */
export function sshConfigText(lab: string, nodes: readonly PlannedNode[]): string {
  const dir = labDir(lab)
  const all = ['Host *', 'User root', `IdentityFile ${dir}/id_ed25519`, `UserKnownHostsFile ${dir}/known_hosts`]
  const hosts = [...nodes.map(({ name, address }) => [`Host ${name}`, `HostName ${address}`]), all]
  return hosts.map((lines) => `${lines.join('\n  ')}\n`).join('') + onlyInLab(lab)
}
