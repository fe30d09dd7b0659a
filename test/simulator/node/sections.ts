import { framed as framedAnswer } from '../../collect/sections.ts'

/** What one command of a fact script says on a simulated node: its output, or its exit code. */
export type SectionText = string | { code: number }

/** Framed as the prelude's `emit` does (facts/prelude.sh). */
export const framed = (sections: readonly (readonly [string, SectionText])[]): string =>
  framedAnswer(sections.map(([name, said]) => (typeof said === 'string' ? [name, said] : [name, '', said.code])))
