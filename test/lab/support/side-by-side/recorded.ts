import type { Nodes, Outcome } from '../../../../src/access/ssh/node.ts'
import { describeCommand } from '../../../../src/access/ssh/run.ts'

/** By node, in their order. */
export type Commands = Record<string, string[]>

const codeOf = (outcome: Outcome) => (outcome.kind === 'exited' ? String(outcome.code) : outcome.kind)

/** A command without ids and addresses, which differ between clusters. Repeated words appear once, for any number of pods. */
const alike = (words: string) =>
  [
    ...new Set(
      words.split(' ').map((word) => word.replace(/[0-9a-f]{64}/, 'ID').replace(/\b10\.\d+\.\d+\.\d+\b/, 'IP')),
    ),
  ]
    .join(' ')
    // What somebody else has there is kept.
    .replace(/^(\[cilium-leftovers\]).*/, '$1')

/** Agents that restart may keep old entries of policies, and these are then written again. The stand-in's keep none. */
const isRepairOfPolicies = (words: string) => words.startsWith('[apply-policies-again]')

/** These go on beside a step's own commands, for as long as it takes. */
const isOfHold = (words: string) => /^\[handover\] (hold|identify)/.test(words)

/** A node's pods stop in as many turns as its workloads need, and its rules are removed meanwhile. So that order is not compared. */
const inFixedOrder = (lines: string[]) =>
  lines.some((line) => line.startsWith('[stop-sandboxes]')) ? [...new Set(lines)].sort() : lines

/**
 * Nodes that write down what changes them, and how it ended. What is tried until it succeeds stands there once: how often
 * that is depends on how quick the nodes are.
 */
export function recorded(nodes: Nodes): { nodes: Nodes; take: () => Commands } {
  let commands: Commands = {}
  return {
    take: () => {
      const taken = Object.entries(commands).map(([name, lines]) => [name, inFixedOrder(lines)])
      commands = {}
      return Object.fromEntries(taken)
    },
    nodes: {
      names: nodes.names,
      close: () => nodes.close(),
      get: (name) => {
        const node = nodes.get(name)
        return {
          name,
          connect: (host, port) => node.connect(host, port),
          reconnect: () => node.reconnect(),
          async run(command) {
            const outcome = await node.run(command)
            const words = describeCommand(command)
            if (command.mode === 'write' && !isRepairOfPolicies(words) && !isOfHold(words)) {
              commands[name] ??= []
              const line = `${alike(words)}: ${codeOf(outcome)}`
              if (commands[name].at(-1) !== line) commands[name].push(line)
            }
            return outcome
          },
        }
      },
    },
  }
}
