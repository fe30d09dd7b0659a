import { z } from 'zod'
import { InputError, messageOf } from '../base/errors.ts'
import { textOf } from '../base/files/text.ts'
import { parseJson, untilFirstIssue } from '../base/nesting.ts'
import { writeDurably } from './durable-file.ts'
import { isLaterRelease, ofLaterRelease, refuseLaterFormat, refuseOtherKind } from './formats.ts'
import { digestOf, parsedJson, sha256 } from './json.ts'
import type { Plan } from './model.ts'
import { readOwnSaved } from './own-file.ts'
import { planSchema, sha256Schema } from './plan.ts'

/** A plan with the facts that it was made from: everything that a run needs. */
export interface PlanFile {
  plan: Plan
  /** Plain JSON. The engine does not know its schema, so the reader must check it. */
  facts: unknown
}

const noDigest = '0'.repeat(64)
const fileSchema = z.strictObject({ digest: sha256Schema, plan: planSchema, facts: parsedJson })

/** Durable and 0600 when it resolves. */
export async function writePlanFile(path: string, content: PlanFile): Promise<void> {
  await writeDurably(path, formatPlanFile(content))
}

/**
 * @throws InputError when the file is missing, can be changed by other users, is not a plan, or its text was changed
 */
export async function readPlanFile(path: string): Promise<PlanFile> {
  const says = (cause: unknown) => `${path} cannot be read: ${messageOf(cause)}`
  return readOwnSaved(path, (bytes) => parsePlanFile(path, bytes), says, `Make a new plan: migrate plan -o ${path}`)
}

/** The digest covers the whole text, with zeros in place of the digest itself. */
export function formatPlanFile({ plan, facts }: PlanFile): string {
  const text = `${JSON.stringify({ digest: noDigest, plan, facts }, null, 2)}\n`
  return text.replace(noDigest, sha256(text))
}

export function parsePlanFile(path: string, bytes: Uint8Array): PlanFile {
  // Not this path: it may be another file of the person's.
  const again = { next: 'Make a new plan: migrate plan -o FILE' }
  let text: string
  let value: unknown
  try {
    text = textOf(bytes, path)
    value = parseJson(text)
  } catch (cause) {
    throw new InputError(`${path} is not a plan: ${messageOf(cause)}`, again, cause)
  }
  const written: { toolVersion?: unknown } = Object(Object(value).plan)
  refuseLaterFormat('plan', path, written)
  refuseOtherKind('plan', path, value, again.next)
  const parsed = fileSchema.safeParse(value, untilFirstIssue)
  if (!parsed.success) {
    if (isLaterRelease(written.toolVersion)) throw ofLaterRelease(path, written.toolVersion)
    const [issue] = parsed.error.issues
    throw new InputError(`${path}: ${issue?.path.join('.') || 'the file'}: ${issue?.message ?? 'not a plan'}`, again)
  }
  const { digest: stated, plan, facts } = parsed.data
  if (sha256(text.replace(stated, noDigest)) !== stated) {
    throw new InputError(`${path} was changed after it was written: its digest does not match`, again)
  }
  if (digestOf(facts) !== plan.factsDigest) {
    throw new InputError(`${path}: plan.factsDigest does not match the facts in the file`, again)
  }
  return { plan, facts }
}
