import '../../src/cli/verify.ts'
import '../../src/library/builtin.ts'
import { factsRead } from '../../src/engine/gate-step.ts'
import { rules } from '../../src/library/rule-steps.ts'
import { titles } from '../../src/model/steps/finding.ts'
import { code, table } from './markdown.ts'

/** Every check that the modules above have named, sorted by id. */
export const allFindings: readonly { id: string; title: string }[] = [
  factsRead,
  ...titles.entries().map(([id, title]) => ({ id, title })),
].toSorted((a, b) => a.id.localeCompare(b.id, 'en'))

/** Those that no rule makes. */
export function findingTable(): string {
  const ofRules = new Set(rules.flatMap(({ checks }) => checks.map(({ id }) => id)))
  const rows = allFindings.flatMap(({ id, title }) => (ofRules.has(id) ? [] : [[code(id), title]]))
  return table(['id', 'what is checked'], rows)
}
