import { writeFileSync } from 'node:fs'
import type { Lab } from '../../src/lab/lab.ts'
import { onlyInLab } from '../../src/lab/ssh-config.ts'

export const say = (line: string): void => void process.stderr.write(`${line}\n`)

/** Writes a configuration for ssh to the lab's nodes, with one connection a node, as people have it who care for speed. */
export function sshConfig(lab: Lab): string {
  const file = `${lab.stateDir}/ssh-config`
  const files = [`IdentityFile ${lab.stateDir}/id_ed25519`, `UserKnownHostsFile ${lab.stateDir}/known_hosts`]
  const oneConnection = ['ControlMaster auto', 'ControlPersist 60', `ControlPath ${lab.stateDir}/%h`]
  writeFileSync(file, ['User root', ...files, ...oneConnection, onlyInLab(lab.name)].join('\n'))
  return file
}
