import { FailedError, InputError } from '../base/errors.ts'
import { openBuilds } from './program/builds.ts'
import { staying } from './program/stay.ts'
import { withProgram } from './program/visit.ts'
import { Connector } from './ssh/connector.ts'
import { type CommandLog, logged } from './ssh/logging.ts'
import type { Awaited, Node, Nodes } from './ssh/node.ts'
import { describeCommand, withRun } from './ssh/run.ts'
import { maskingAnswers, type Redactor, type Secrets } from './ssh/secrets.ts'
import type { SshHost } from './ssh/settings.ts'
import { type OperatorEnvironment, operatorEnvironment, resolveEndpoint } from './ssh/ssh-config.ts'
import { SshNode } from './ssh/ssh-node.ts'
import { SudoPasswords } from './ssh/sudo.ts'
import { Uplink } from './ssh/uplink.ts'

interface OpenNodesOptions {
  secrets: Secrets
  redactor: Redactor
  /** 'read': refuse every command that may change a node. */
  mode: 'read' | 'write'
  /** Absent when there is no run yet. */
  log?: CommandLog
  /** Default: this process's own. */
  environment?: OperatorEnvironment
  /** Hears how the nodes are reached, where that is unusual, and when the nodes' program is built. */
  note?: (message: string) => void
  /** Hears of commands that take long. */
  onAwaited?: ((awaited: Awaited) => void) | undefined
  /** Hears how far uploads are that take long. */
  onUpload?: (awaited: Awaited) => void
}

const withoutSsh =
  'this machine has no ssh program, so your ssh configuration was not read: only the SSH settings of the inventory are used'

/** All nodes of an inventory. Each connects when it is first used. */
export function openNodes(inventory: { nodes: readonly SshHost[] }, options: OpenNodesOptions): Nodes {
  const environment = options.environment ?? operatorEnvironment()
  const noted = new Set<string>()
  const noteOnce = (note: string) => {
    if (!noted.has(note)) options.note?.(note)
    noted.add(note)
  }
  const secrets = maskingAnswers(options.secrets, options.redactor)
  const connector = new Connector(secrets, { note: options.note ?? (() => {}), noteOnce })
  const onAwaited = (awaited: Awaited) => {
    // Masked before it is cut, because half a secret is not recognised.
    const what = options.redactor.mask(awaited.what).replace(/\s+/g, ' ')
    options.onAwaited?.({ ...awaited, what: what.length > 60 ? `${what.slice(0, 59)}…` : what })
  }
  const passwords = new SudoPasswords(secrets)
  const shared = { connector, passwords, uplink: new Uplink(options.onUpload ?? (() => {})), onAwaited }
  const machines = inventory.nodes.map((node) => {
    const resolve = async () => {
      const endpoint = await resolveEndpoint(node, environment)
      if (endpoint.own === undefined) noteOnce(withoutSsh)
      return endpoint
    }
    return new SshNode(node.name, resolve, shared)
  })
  const nodes = new Map<string, Node>()
  for (const machine of machines) {
    const withLog = options.log ? logged(machine, options.log) : machine
    nodes.set(machine.name, staying(options.mode === 'read' ? readOnly(withLog) : withLog))
  }
  const overSsh: Nodes = {
    names: [...nodes.keys()],
    get(name) {
      const node = nodes.get(name)
      if (node) return node
      throw new InputError(`the inventory has no node "${name}"; it has ${[...nodes.keys()].join(', ')}`)
    },
    async close() {
      for (const machine of machines) machine.close()
      connector.close()
      options.log?.close()
    },
  }
  return withProgram(overSsh, openBuilds(options.note ?? (() => {})))
}

/** The same node, but commands that may change it are refused before they are sent. Planning uses only such nodes. */
export const readOnly = (node: Node): Node =>
  withRun(node, async (command) => {
    if (command.mode === 'read') return node.run(command)
    throw new FailedError(
      `${node.name}: refused to make a change, because this command only reads: ${describeCommand(command)}`,
      { host: node.name, next: 'this is a bug in migrate: please report it' },
    )
  })
