import type { Finding, NodeCommand, Target } from '../../engine/model.ts'
import { howToAccept, isAccepted } from '../facts/accepted.ts'
import type { Facts, NodeFacts, NodeFamily } from '../facts/facts.ts'

/** The title of each check that a loaded module has named, by its id. The manual lists them. */
export const titles = new Map<string, string>()

/**
 * Names a check, and makes its findings. Call it when the module loads.
 * @param id in kebab-case. Programs rely on it, so it never changes.
 * @param title what should be true
 */
export function about(id: string, title: string): Check {
  titles.set(id, title)
  return checkOf(id, title)
}

/** One that the manual does not list. */
export function checkOf(id: string, title: string): Check {
  return { id, title, ...findingsOf(id, title), on: (target) => findingsOf(id, title, target) }
}

export interface Check extends About {
  id: string
  title: string
  /** The findings of one node. Without this, they are of the whole cluster. */
  on(target: Target | undefined): About
}

/** The id of findings that are not from one of our checks. */
export const otherId = 'other'

export function findingsOf(id: string, title: string, target?: Target) {
  const found = (level: Finding['level'], detail: string, fix?: string): Finding => ({
    id,
    level,
    title,
    ...(target === undefined ? {} : { target }),
    detail,
    ...(fix === undefined ? {} : { fix }),
  })
  return {
    fine: (detail: string) => found('fine', detail),
    /**
     * This run would cut, open or overwrite something of this cluster, and can't prevent that. It blocks until the inventory
     * accepts every name: see `withAccepted`.
     * @param names one for each object, as `HARM:OBJECT`. They never change, because inventories hold them
     * @param fix how to avoid the harm
     */
    harms: (names: readonly string[], detail: string, fix: string): Finding => ({
      ...found('blocks', detail, fix),
      accept: [...new Set(names)],
    }),
    /**
     * A risk that this person must decide on. Never a harm that the facts show: that is `harms`.
     * `detail` stands without the title, and names their object.
     */
    warns: (detail: string, fix?: string) => found('warns', detail, fix),
    /** True, but nothing to decide on this cluster. Only `--verbose` shows it. */
    notes: (detail: string, fix?: string): Finding => ({ ...found('warns', detail, fix), kind: 'note' }),
    /** The first sentence of `detail` says what we never tried. */
    untried: (detail: string, fix: string): Finding => ({ ...found('warns', detail, fix), kind: 'untried' }),
    blocks: (detail: string, fix: string) => found('blocks', detail, fix),
    /** Fine if there is no problem. */
    blocksIf: (problem: string | null, fix: string, ifFine = 'yes') =>
      problem === null ? found('fine', ifFine) : found('blocks', problem, fix),
    /** The check had no answer, and the worst answer would block. */
    unknown: (detail: string, fix?: string) => found('unknown', detail, fix),
    /** The check had no answer, and the worst answer would only warn. */
    unsure: (detail: string, fix?: string): Finding => ({ ...found('unknown', detail, fix), atWorst: 'warns' }),
  }
}
export type About = ReturnType<typeof findingsOf>

/** The findings of one check that say more than its former ones. A harm is new if it has an object that those lack. */
export function newSince(former: readonly Finding[], found: readonly Finding[]): Finding[] {
  const known = new Set(former.flatMap(({ accept = [] }) => accept))
  return found.filter(({ level, detail, accept }) => {
    if (accept !== undefined) return accept.some((name) => !known.has(name))
    return level === 'blocks' ? former.every((one) => one.detail !== detail) : former.length === 0
  })
}

/** The names that accept one harm to each of these objects. An object's name must outlive its pods. */
export const namesOf = (harm: string, objects: readonly string[]): string[] => objects.map((one) => `${harm}:${one}`)

/** One harm to these objects, or nothing if there are none. The first few of them follow `what`. */
export const harmTo = (check: About, harm: string, objects: readonly string[], what: string, fix: string): Finding[] =>
  objects.length === 0 ? [] : [check.harms(namesOf(harm, objects), `${what}: ${firstFew(objects)}`, fix)]

export const withCommands = (finding: Finding, commands: readonly NodeCommand[]): Finding =>
  commands.length === 0
    ? finding
    : {
        ...finding,
        commands: [...new Map(commands.map((one) => [`${one.node} ${one.command}`, one])).values()],
      }

/** A harm that this run does not cause, or must not stop for. */
export const onlyWarning = ({ accept: _, ...finding }: Finding): Finding => ({ ...finding, level: 'warns' })

/**
 * A harm becomes a note once all its names are accepted. Until then, it says which names are missing. Every rule and every gate
 * passes through here, so no check reads the list itself.
 */
export function withAccepted(finding: Finding, accepted: readonly string[]): Finding {
  const { accept: names = [], fix, commands: _, ...rest } = finding
  if (names.length === 0 || finding.level !== 'blocks') return finding
  const missing = names.filter((name) => !isAccepted(name, accepted))
  if (missing.length === 0) return { ...rest, level: 'warns', kind: 'note', accept: names }
  // A check that reads the list itself has named them already.
  if (fix?.includes(howToAccept([]))) return { ...finding, accept: missing }
  return { ...finding, fix: `${fix}${orAccept}${howToAccept(missing)}`, accept: missing }
}

const orAccept = '. Or, if you accept this harm, '

export const withoutHowToAccept = (fix: string): string => fix.split(orAccept)[0] ?? fix

/**
 * What to do when saved facts (`--facts FILE`) lack what a check needs: an older version saved them, or another
 * runbook.
 */
export const readAgain = 'plan again without --facts, so that the cluster is read again'

/** Judges one family of facts on each node. A node without these facts gets the finding "unknown". */
export function onEachNode<F extends NodeFamily>(
  facts: Facts,
  family: F,
  check: Check,
  judge: (of: Required<NodeFacts>[F], here: About, node: NodeFacts) => Finding | readonly Finding[] | null,
): Finding[] {
  return Object.values(facts.nodes).flatMap((node) => {
    const here = check.on(node.name)
    const read = (node as Partial<Required<NodeFacts>>)[family]
    if (read === undefined) return [here.unknown(`the saved facts of ${node.name} lack "${family}"`, readAgain)]
    return judge(read, here, node) ?? []
  })
}

/** The findings, or one that says "fine" when there are none. */
export const orFine = (findings: readonly Finding[], check: About, detail: string): Finding[] =>
  findings.length > 0 ? [...findings] : [check.fine(detail)]

type RecordedFlow = NonNullable<Facts['flows']>['flows'][number]

/** For a warning of something that blocks where it was recorded. */
export const unrecorded = 'migrate can judge only the clients that were recorded'

const dayMs = 86_400_000

/** A warning or a harm of what some clients lose is a note if a whole day was recorded without such a client. */
export function unlessUnused({ flows }: Facts, isHit: (flow: RecordedFlow) => boolean, warning: Finding): Finding {
  const isWholeDay = flows !== undefined && flows.untilMs - flows.fromMs >= dayMs && flows.leftOut.length === 0
  if (!isWholeDay || flows.flows.some(isHit)) return warning
  const { accept: _, ...rest } = warning
  return {
    ...rest,
    level: 'warns',
    kind: 'note',
    detail: `${warning.detail}. No such client was seen in a whole day of recorded flows`,
  }
}

/** "a, b, c and 4 more". A finding lists at most three examples. */
export const firstFew = (items: readonly string[], most = 3): string =>
  `${items.slice(0, most).join(', ')}${items.length > most ? ` and ${items.length - most} more` : ''}`
