import { existsSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import { InputError, MigrateError, messageOf } from '../base/errors.ts'
import { readSaved } from '../base/files/read.ts'
import { textOf } from '../base/files/text.ts'
import { parseJson } from '../base/nesting.ts'
import { factsSchema, parseFacts } from '../collect/schema.ts'
import { writeDurably } from '../engine/durable-file.ts'
import { readJournal } from '../engine/journal.ts'
import type { Plan } from '../engine/model.ts'
import type { RunFiles } from '../engine/run-store.ts'
import { foldState, type RunState } from '../engine/state.ts'
import { type EvidenceKind, openBaselines, readBaseline } from '../evidence/baseline/baselines.ts'
import type { Evidence } from '../evidence/baseline/evidence.ts'
import { readRecordedAttempts } from '../evidence/outages/outage-probe.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { interruptedBeforehand } from '../report/outages.ts'
import { probeFolder } from '../run/probe-folder.ts'
import { printNote } from './terminal.ts'

/** Writes a file that the user named, such as `-o FILE`. @throws InputError when it cannot be written */
export async function writeNamed(file: string, content: () => Promise<void>): Promise<void> {
  await content().catch((cause: unknown) => {
    const reason = cause instanceof MigrateError && cause.cause !== undefined ? cause.cause : cause
    throw new InputError(
      `${file} cannot be written: ${messageOf(reason)}`,
      { next: 'Choose a file in an existing folder that you can write to.' },
      cause,
    )
  })
}

/** Also under another name, as through a link. */
export const isOneOf = (path: string, files: readonly (string | undefined)[]): boolean =>
  existsSync(path) &&
  files.some((file) => file !== undefined && existsSync(file) && realpathSync(file) === realpathSync(path))

/** A rollback needs the inventory as it was. @throws InputError when a command would write a file that it reads */
export function refuseToReplace(written: string | undefined, read: readonly (string | undefined)[]): void {
  if (written !== undefined && isOneOf(written, read))
    throw new InputError(`${written} is an input of this command, so it was not overwritten`, {
      next: 'Choose another name for the new file.',
    })
}

/** Saves facts, to plan later without the cluster. Mode 0600: they name everything that runs there. */
export async function saveFacts(path: string, facts: Facts): Promise<void> {
  await writeDurably(path, `${JSON.stringify(facts, null, 2)}\n`)
}

/** @throws InputError with the file, the key and what was expected */
export async function loadFacts(path: string, inventory: Inventory): Promise<Facts> {
  // Not this path: it may be another file of the person's.
  const next = 'To save facts: migrate plan --save-facts FILE'
  let value: unknown
  try {
    value = parseJson(textOf(readSaved(path), path))
  } catch (cause) {
    if (cause instanceof InputError) throw cause
    throw new InputError(`${path} is not a facts file: ${messageOf(cause)}`, { next }, cause)
  }
  const facts = parseFacts(value, path, next)
  if (facts.cluster !== inventory.cluster.name) {
    throw new InputError(
      `${path} has facts of the cluster ${facts.cluster}, but the inventory is for the cluster ${inventory.cluster.name}`,
      { next: `Use the inventory of ${facts.cluster}: -i FILE. Or save new facts: migrate plan --save-facts FILE` },
    )
  }
  return facts
}

interface SavedEvidence {
  file: string
  kind: EvidenceKind
  evidence: Evidence
}

/** All evidence that was saved of this cluster, oldest first. Files that cannot be read are named and skipped. */
export async function savedEvidence({ stateDir, cluster }: Inventory): Promise<SavedEvidence[]> {
  const found: SavedEvidence[] = []
  for (const { file, kind } of await openBaselines(stateDir, cluster.name).all()) {
    try {
      found.push({ file, kind, evidence: await readBaseline(file, cluster.name) })
    } catch (error) {
      if (!(error instanceof InputError)) throw error
      printNote(`${file} is skipped: it is damaged, or from another cluster or version of migrate`)
    }
  }
  return found
}

/** What a run has left in its folder, with the newest baseline that ended before it began. */
export async function readRunEnd({ stateDir }: Inventory, run: RunFiles, plan: Plan, saved: readonly SavedEvidence[]) {
  const journal = await readJournal(run.journal)
  const [state, beganMs] = [foldState(journal), Date.parse(journal[0]?.time ?? '')]
  const baseline = saved.findLast(({ kind, evidence }) => kind === 'baseline' && evidence.untilMs <= beganMs)
  const [before, after] = [await recordedFacts(run, state, 'before'), await recordedFacts(run, state, 'after')]
  const { attempts } = await readRecordedAttempts(probeFolder(run))
  const beforehand = interruptedBeforehand(before, baseline?.evidence ?? null)
  return { plan, journal, attempts, before, after, baseline, beforehand, stateDir }
}

/** Facts that a run saved under this name. null: it did not get that far, or they are from another version. */
async function recordedFacts(run: RunFiles, state: RunState, name: string): Promise<Facts | null> {
  const record = state.records.get(name)
  if (record === undefined) return null
  const facts = factsSchema.safeParse(await run.records.load(record.file, record.sha256))
  if (!facts.success) printNote(`${join(run.dir, record.file)} is skipped: it is from another version of migrate`)
  return facts.data ?? null
}
