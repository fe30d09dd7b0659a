/** A story's cluster stays between its parts, with a note of the state that it is in. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { find, list } from '../../src/lab/lab.ts'

export const labNameOf = (story: string): string => `core-${story}`

const noteOf = (story: string): string => join(find(labNameOf(story)).stateDir, 'core-state.json')

/** A cluster of other builds is in no state. */
const builds = (): string =>
  ['K3S', 'CILIUM', 'K3S_BUILD', 'CILIUM_BUILD'].map((name) => process.env[`REAL_${name}`]).join(' ')

/** undefined: there is no cluster, or a part has left it halfway. */
export function stateOf(story: string): string | undefined {
  if (!list().some(({ name, complete }) => name === labNameOf(story) && complete) || !existsSync(noteOf(story)))
    return undefined
  const note = JSON.parse(readFileSync(noteOf(story), 'utf8'))
  return note.builds === builds() ? note.state : undefined
}

export const noteState = (story: string, state: string): void =>
  writeFileSync(noteOf(story), JSON.stringify({ state, builds: builds() }))

export const forgetState = (story: string): void => rmSync(noteOf(story))
