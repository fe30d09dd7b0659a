import { z } from 'zod'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { withNode } from '../../model/facts/facts.ts'
import type { Family } from '../../model/facts/family.ts'
import { k3sUnitSchema } from '../../model/facts/names.ts'
import { splitWords } from '../netfilter/ruleset.ts'
import { takesValue } from './known-flags.ts'
import { shownCommand } from './shown-files.ts'

/*
 * INSTALL_K3S_NAME changes the unit's name, so only the word after the program proves the role. Source: K3s'
 * install.sh.
 */

/** K3s' systemd unit. It is a separate family, because it is read again and again while K3s stops and starts. */
export const unitSchema = z.object({
  /** `k3s`, `k3s-agent`, or a name that INSTALL_K3S_NAME gave it. */
  name: k3sUnitSchema,
  /** The first argument in ExecStart. The unit's name proves nothing. */
  role: z.enum(['server', 'agent']),
  activeState: z.string(),
  subState: z.string(),
  result: z.string(),
  enabled: z.boolean(),
  /** The words as systemd splits them, with secrets masked. */
  execStart: z.array(z.string()),
  fragmentPath: z.string(),
  mainPid: z.number(),
  /** When it last became active, by its node's clock. Absent: not since the boot, or facts of an older version. */
  startedMs: z.number().exactOptional(),
  /** Which processes systemd ends when it stops K3s. This and the next are absent in facts of an older version. */
  killMode: z.string().exactOptional(),
  /** Commands that systemd runs at a stop, and that end other processes too, such as k3s-killall.sh. */
  killers: z.array(z.string()).exactOptional(),
})
export type UnitFacts = z.infer<typeof unitSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    unit: UnitFacts
  }
}

/** A property from the output of `systemctl show`, or null. */
export const property = (show: string, name: string): string | null => {
  const line = show.split('\n').find((one) => one.startsWith(`${name}=`))
  return line === undefined ? null : line.slice(name.length + 1)
}

/** systemd prints ExecStart as `{ path=... ; argv[]=WORDS ; ignore_errors=... }`, with blanks between the words. */
export function execWords(show: string): string[] {
  const [, argv, end] = (property(show, 'ExecStart') ?? '').split(/ argv\[\]=| ; ignore_errors=/, 3)
  if (argv === undefined || end === undefined)
    throw new FailedError('systemctl show: expected "ExecStart={ path=... ; argv[]=... ; ..."')
  // Of an empty word, only its blank is left. After a flag, the next word would be taken for the value.
  return splitWords(
    argv.replace(/(?<= --([a-z0-9-]+)) (?= )/g, (blank, name: string) => (takesValue(name) ? '=' : blank)),
  )
}

/**
 * @param unit the unit's name with its suffix; empty when the node has none
 * @param show the output of `systemctl show`
 * @param other a unit that starts K3s in another way; empty when there is none
 */
export function parseUnit(unit: string, show: string, other: string): UnitFacts {
  const name = unit.trim()
  if (name === '' && other.trim() !== '')
    throw new FailedError(`${other.trim()} starts K3s through another program, so its flags cannot be read`, {
      next: 'start K3s directly, as in "ExecStart=/usr/local/bin/k3s server", with its flags in /etc/rancher/k3s/config.yaml',
    })
  if (name === '')
    throw new FailedError('K3s is not installed: no unit k3s*.service runs "k3s server" or "k3s agent"', {
      next: 'remove the node from the inventory, or install K3s on it. A node without systemd is not supported',
    })
  const words = shownCommand(execWords(show))
  const role = words[1]
  if (role !== 'server' && role !== 'agent')
    throw new FailedError(`${name}: expected "server" or "agent" as the first argument, got ${role}`)
  const [, day, time] = / (\S+) (\S+) UTC$/.exec(property(show, 'ActiveEnterTimestamp') ?? '') ?? []
  const startedMs = Date.parse(`${day}T${time}Z`)
  const killMode = property(show, 'KillMode')
  const atStop = [...show.matchAll(/^ExecStop(?:Post)?=.* argv\[\]=(.*?) ; ignore_errors=/gm)]
  const killers = atStop.flatMap(([, command = '']) =>
    /killall|pkill/.test(command) ? [shownCommand(command.split(' ')).join(' ')] : [],
  )
  return {
    name: name.replace(/\.service$/, ''),
    role,
    activeState: property(show, 'ActiveState') ?? '',
    subState: property(show, 'SubState') ?? '',
    result: property(show, 'Result') ?? '',
    enabled: /^enabled/.test(property(show, 'UnitFileState') ?? ''),
    execStart: words,
    fragmentPath: property(show, 'FragmentPath') ?? '',
    mainPid: Number(property(show, 'MainPID') ?? ''),
    ...(Number.isNaN(startedMs) ? {} : { startedMs }),
    ...(killMode === null ? {} : { killMode, killers }),
  }
}

export const unitFamily: Family<UnitFacts> = {
  script: shellFile(import.meta.url, './read-unit.sh'),
  parse: (sections) =>
    parseUnit(sections.text('unit.name'), sections.text('unit.show'), sections.optional('unit.other') ?? ''),
}

/**
 * K3s does not run, and systemd will not start it again. A server that lost its quorum has no process either, but is
 * `activating`: systemd restarts it after 5 s.
 */
export const isStopped = ({ mainPid, activeState }: UnitFacts): boolean =>
  mainPid === 0 && (activeState === 'inactive' || activeState === 'failed')

export const isActive = ({ mainPid, activeState }: UnitFacts): boolean => mainPid !== 0 && activeState === 'active'

/** It runs, or is on its way. One that has ended waits in `auto-restart` for systemd's next try. */
export const isComing = ({ activeState, subState }: UnitFacts): boolean =>
  !['inactive', 'failed'].includes(activeState) && !subState.startsWith('auto-restart')

/** The facts with the K3s unit of one node in another state. */
export const withUnitState = (facts: Facts, target: string, activeState: string, mainPid: number): Facts =>
  withNode(facts, target, ({ unit }) => ({ unit: { ...unit, activeState, mainPid } }))
