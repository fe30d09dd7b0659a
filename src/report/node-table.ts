import { visible } from '../base/visible.ts'
import type { NodeRow } from '../engine/events.ts'
import { coloursOf, paragraph, type TextOptions, table } from './table.ts'

/** Where each node stands in a rollback. It is the last thing on the screen. @param changes sentences that go before it */
export function nodeTable(
  nodes: readonly NodeRow[],
  { colour, width }: TextOptions,
  changes: readonly string[] = [],
): string {
  const { bold, yellow } = coloursOf(colour)
  const head = ['node', 'network', 'K3s', 'starts pods', 'left to do'].map(bold)
  const rows = nodes.map(({ name, network, k3s, startsPods, toDo }) => [
    visible(name),
    network === 'cilium' ? 'Cilium' : network,
    k3s,
    startsPods,
    toDo === null ? 'nothing' : yellow(visible(toDo)),
  ])
  const said = changes.length === 0 ? [] : [...changes.flatMap((one) => paragraph(visible(`${one}.`), width)), '']
  return `\n${[...said, ...table([head, ...rows], width)].join('\n')}\n`
}

/** What `status` says of the nodes. */
export interface NodesShown {
  /** The command that continues an unfinished rollback. Absent: there is none. */
  command?: string
  /** The command that leads to flannel, if that rollback keeps the pods on Cilium. */
  instead?: string
  /** Whole sentences, without their full stops. null: the nodes were not read. */
  now: readonly string[] | null
  nodes: readonly NodeRow[]
}

export function nodesText({ command, instead, now, nodes }: NodesShown, options: TextOptions): string {
  const or = instead === undefined ? '' : `. To go back to flannel instead, run: ${instead}`
  const next = command === undefined ? [] : [`The rollback is not finished. To continue it, run: ${command}${or}`]
  const text = [...(now ?? []).map((sentence) => `${sentence}.`), ...next].join(' ')
  return `\n${paragraph(visible(text), options.width).join('\n')}\n${now === null ? '' : nodeTable(nodes, options)}`
}
