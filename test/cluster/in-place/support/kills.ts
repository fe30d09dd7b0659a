/** Kills the program before each change that it makes, one after the other. */
import { readFileSync } from 'node:fs'
import { support } from './host.ts'
import type { TestNode } from './node.ts'

const programs = 'ip tc iptables conntrack curl mv rm ln systemctl'

export const armKills = (node: TestNode) =>
  node.sh(`mkdir /run/stand-ins && mv /usr/local/sbin/systemctl /run/stand-ins
    for program in ${programs}; do install ${support}/killing.sh /usr/local/sbin/$program; done
    ln -sf /usr/local/sbin/conntrack /var/lib/rancher/k3s/data/current/bin`)

/** A command that runs another, and kills it before its change with this number. */
export const killerAt = (change: number) => [
  'sh',
  '-c',
  `: > /run/changes; KILL_AT=${change} KILL_GROUP=$$ exec "$@"`,
  'sh',
]

/** @returns false: the command makes fewer changes, and has succeeded */
export async function isKilled(node: TestNode, command: string[], change: number): Promise<boolean> {
  const { code, stderr } = await node.attempt(command, killerAt(change))
  if (code !== 0 && code !== 'SIGKILL') throw new Error(`${command[0]} ended with ${code}: ${stderr}`)
  return code !== 0
}

/**
 * Calls `round` with 1, 2, … until it says that nothing was killed any more.
 * @returns the number of kills
 */
export async function atEachChange(node: TestNode, round: (change: number) => Promise<boolean>): Promise<number> {
  for (let change = 1; ; change++) {
    try {
      if (!(await round(change))) return change - 1
    } catch (error) {
      error.message = `killed before the last of these:\n${readFileSync(node.path('/run/changes'))}${error.message}`
      throw error
    }
  }
}
