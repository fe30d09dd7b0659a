import { existsSync, writeFileSync } from 'node:fs'
import { type Ended, type ProgramOptions, run } from '../../base/program.ts'
import { commandLine } from '../../base/quote.ts'
import { labDir, namespaceOf, nodeDir } from '../layout.ts'
import { onlyInLab } from '../ssh-config.ts'

const socketOf = (lab: string, node: string) => `${nodeDir(lab, node)}/ssh`

const configOf = (lab: string, node: string) => `${nodeDir(lab, node)}/ssh_config`

/** One connection serves all commands, because a login takes an emulated node seconds. */
const configText = (lab: string, node: string, address: string): string => `HostName ${address}
User root
IdentityFile ${labDir(lab)}/id_ed25519
IdentitiesOnly yes
IdentityAgent none
UserKnownHostsFile ${labDir(lab)}/known_hosts
StrictHostKeyChecking yes
UpdateHostKeys no
BatchMode yes
LogLevel ERROR
KexAlgorithms curve25519-sha256
ConnectTimeout 60
ServerAliveInterval 10
ServerAliveCountMax 6
ControlMaster auto
ControlPath ${socketOf(lab, node)}
ControlPersist 60
${onlyInLab(lab)}`

export const writeSshConfig = (lab: string, node: string, address: string): void =>
  writeFileSync(configOf(lab, node), configText(lab, node, address), { mode: 0o600 })

/** What runs a program on a virtual machine as root. The exit code 255 says that it can't be reached. */
export function sshCommand(lab: string, node: string, argv: readonly string[]): [string, ...string[]] {
  const ssh = ['ssh', '-F', configOf(lab, node), node, commandLine(argv)]
  return ['nsenter', `--net=/run/netns/${namespaceOf(lab, 'operator')}`, '--', ...ssh]
}

export const overSsh = (lab: string, node: string, argv: readonly string[], options: ProgramOptions): Promise<Ended> =>
  run(sshCommand(lab, node, argv), options)

/** Ends the connection that `overSsh` keeps, if there is one. */
export async function hangUp(lab: string, node: string): Promise<void> {
  if (existsSync(socketOf(lab, node))) await run(['ssh', '-F', configOf(lab, node), '-O', 'exit', node])
}
