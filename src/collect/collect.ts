import { z } from 'zod'
import type { Node, Progress } from '../access/ssh/node.ts'
import { mustRun, script } from '../access/ssh/run.ts'
import { cached } from '../base/cached.ts'
import { compiled } from '../base/compiled.ts'
import { FailedError, MigrateError, messageOf } from '../base/errors.ts'
import { shellFile } from '../base/shell-file.ts'
import { clockOffsetIn } from '../cluster/host/host.ts'
import { knownSandboxes } from '../cluster/pods/containerd.ts'
import type { Clock } from '../engine/model.ts'
import type { NodeFacts, NodeFamily, NodePart } from '../model/facts/facts.ts'
import type { About, Part } from '../model/facts/family.ts'
import { parseSections, type Sections, sectionsScript } from '../model/facts/sections.ts'
import { families, isNodePart, parts } from './families.ts'

/** Nodes with 20,000 firewall rules and no gzip answer with 8 MiB. */
const maxOutputBytes = 32 * 1024 ** 2

/** A node is given up when it has printed nothing for this long. The script's own limits are shorter. */
const silenceMs = 120_000
const progress: Progress = {
  mostMs: 15 * 60_000,
  doing(tail) {
    const section = [...tail.matchAll(/@@ ([a-z0-9.-]{1,30})\n/g)].at(-1)?.[1]
    return section === undefined ? 'reading its facts' : `reading its facts (${section})`
  },
}

const findK3s = shellFile(import.meta.url, '../model/facts/find-k3s.sh')

const scriptOf = cached((names) => {
  const wanted = [...new Set(JSON.parse(names) as (NodeFamily | NodePart)[])]
  const scripts = wanted.map((name) => (isNodePart(name) ? parts[name] : families[name]).script)
  // Finding K3s takes longer than reading a small family, and a run reads those again and again.
  return sectionsScript(scripts.some((text) => /\$\{?k3s_/.test(text)) ? [findK3s, ...scripts] : scripts)
})

/** The script that reads these families and parts. */
export const collectScript = (wanted: readonly (NodeFamily | NodePart)[]): string => scriptOf(JSON.stringify(wanted))

function describe(error: unknown): string {
  if (error instanceof z.ZodError)
    return error.issues
      .slice(0, 3)
      .map((issue) => `${issue.path.join('.')}: ${issue.message}`)
      .join('; ')
  return messageOf(error)
}

/** An error gets the names of the node and the family. */
function checked(name: NodeFamily, about: About, parse: () => unknown): [NodeFamily, unknown] {
  try {
    return [name, compiled(families[name].schema).parse(parse())]
  } catch (error) {
    const context = { host: about.node, ...(error instanceof MigrateError ? error.context : {}) }
    throw new FailedError(`${about.node}: facts of ${name}: ${describe(error)}`, context, error)
  }
}

interface CollectOptions extends Pick<About, 'sandboxes'> {
  /** The node's address in the inventory. */
  address: string

  clock: Clock
  /** Also the rules and ipset members that every node has for each pod of the cluster. */
  wholeRules?: boolean
  /** Parts to read too, and the facts that they bring up to date. */
  update?: { parts: readonly NodePart[]; of: NodeFacts } | undefined
}

/**
 * Reads families of facts from a node, mostly in one round trip, and the offset of its clock. Changes nothing on the node.
 * @throws FailedError with the node, the family and the command when an answer is not the expected one
 */
export async function collect<F extends NodeFamily>(
  node: Node,
  wanted: readonly F[],
  options: CollectOptions,
): Promise<Pick<Required<NodeFacts>, F> & { clockOffsetMs: number }> {
  const { address, sandboxes, clock, update } = options
  const partly = update?.parts.filter((name) => !wanted.some((whole) => whole === parts[name].family)) ?? []
  const known = wanted.some((name) => name === 'sandboxes') ? knownSandboxes(sandboxes) : []
  const text = `${options.wholeRules ? 'whole_rules_wanted=1\n' : ''}${collectScript([...partly, ...wanted])}`
  const sentMs = clock.nowMs()
  const { stdout } = await mustRun(node, {
    ...script('facts', text, known),
    mode: 'read',
    timeoutMs: silenceMs,
    progress,
    maxOutputBytes,
  })
  const about = { node: node.name, address, sandboxes, sentMs, answeredMs: clock.nowMs() }
  let sections: Sections
  try {
    sections = parseSections(stdout)
  } catch (error) {
    throw new FailedError(`${node.name}: facts: ${describe(error)}`, { host: node.name }, error)
  }
  const updated = ({ family, update: ofPart }: Part<NodeFamily>) =>
    checked(family, about, () => ofPart(update?.of[family], sections))
  const read = Object.fromEntries([
    ...partly.map((name) => updated(parts[name])),
    ...wanted.map((name) => checked(name, about, () => families[name].parse(sections, about))),
  ])
  for (const name of wanted) {
    const asked = read[name] === null ? await families[name].ask?.(node) : undefined
    if (asked !== undefined) [, read[name]] = checked(name, about, () => asked)
  }
  return { ...(read as Pick<Required<NodeFacts>, F>), clockOffsetMs: clockOffsetIn(sections, about) }
}
