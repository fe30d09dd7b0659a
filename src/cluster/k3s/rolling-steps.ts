import { bind } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { membersUp } from '../datastore/health.ts'
import type { Facts } from '../facts/facts.ts'
import { type Change, minutes, nodesOfRole } from '../steps/step.ts'
import { k3sFlags } from './flags.ts'
import { k3sRestarted, k3sRestartedOnRollback } from './stop-start-restart.ts'

interface Rolling {
  /** The first part of the steps' ids. */
  id: string
  /** Title of the step that sets the flags. */
  title: string
  flags: Readonly<Record<string, string>>
  /** Whether K3s runs flannel afterwards. */
  flannel: boolean
  /** An earlier step of this run edits the same files. */
  again?: true
  pointOfNoReturn?: string
  /** What is open to whom from the first restart on. */
  exposure?: string
}

/**
 * Sets flags on the servers, then restarts K3s on one node after the other. K3s accepts different flags on its servers
 * meanwhile (docs/facts/k3s.md#server-only-flags). An agent takes them from any server that answers, so agents come
 * last.
 */
export function rollingFlags(
  { lifeboat, nodes }: Inventory,
  { id, title, flags, flannel, again, pointOfNoReturn, exposure }: Rolling,
): Change[] {
  const servers = (facts: Facts) => nodesOfRole(facts, 'server', lifeboat)
  const agents = (facts: Facts) => nodesOfRole(facts, 'agent')
  const isAlone = nodes.filter(({ role }) => role === 'server').length === 1
  const one = {
    // A second plan may find the flags set and in force: then no node is restarted.
    when: (facts: Facts) => servers(facts).some((name) => k3sFlags.diff(facts, name, { flags }) !== null),
    kind: 'change' as const,
    order: 'serial' as const,
    timeoutMs: minutes(10),
  }
  const back = (role: 'servers' | 'agents', targets: Change['targets']): Change => ({
    ...one,
    id: `${id}-${role}-back`,
    title: `On rollback: restart K3s on the ${role === 'servers' && isAlone ? 'server' : role} with its former flags`,
    why: 'K3s reads flags only when it starts.',
    operation: bind(k3sRestartedOnRollback, () => undefined),
    targets,
    risk: 'none: nothing happens now',
  })
  const members = (role: 'servers' | 'agents') =>
    membersUp((count) => (role === 'servers' ? `${count - 1} of ${count} while one restarts` : `${count} of ${count}`))
  const restart = (role: 'servers' | 'agents', targets: Change['targets'], risk: string): Change => ({
    ...one,
    id: `${id}-${role}`,
    title:
      role === 'servers' && isAlone
        ? 'Restart K3s on the server'
        : `Restart K3s on the ${role}, one after the other${role === 'servers' ? ', the lifeboat last' : ''}`,
    why: 'K3s reads flags only when it starts. Pods still talk to each other.',
    operation: bind(k3sRestarted, () => ({ flannel })),
    targets,
    risk,
    membersUp: members(role),
    takesMs: 35_000,
  })
  return [
    // Rollback goes through these in reverse: files, servers, agents.
    back('agents', agents),
    back('servers', servers),
    {
      kind: 'change',
      id: `${id}-flags`,
      title,
      why: 'Flags go into a drop-in that wins; an argument is edited in the unit. Agents need no change.',
      operation: bind(k3sFlags, () => ({ flags, ...(again ? { again } : {}) })),
      targets: servers,
      order: 'parallel',
      risk: 'none until K3s restarts',
      timeoutMs: minutes(2),
      ...(pointOfNoReturn === undefined ? {} : { pointOfNoReturn }),
    },
    {
      ...restart('servers', servers, 'a server may not come up again. The run then stops'),
      outage: {
        what: isAlone
          ? 'the Kubernetes API, while the server restarts'
          : 'some new connections to the API, while the server behind them restarts',
        expectedMs: 20_000,
      },
      ...(exposure === undefined ? {} : { exposure }),
    },
    restart('agents', agents, 'no new pod starts on the node meanwhile'),
  ]
}
