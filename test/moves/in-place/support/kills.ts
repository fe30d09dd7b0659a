/** Kills the program before each change that it makes, one after the other. */
import { readFileSync } from 'node:fs'
import { tell } from '../../../../src/moves/in-place/program.ts'
import { sampleOrAll } from '../../../support/all-cases.ts'
import type { TestNode } from './node.ts'

/** A command that runs another, and kills it before the program's change with this number. */
export const killerAt = (node: TestNode, change: number) => [`${node.built}/killer`, `${change}`]

/** @returns false: the request makes fewer changes, and has succeeded */
export const isKilled = (node: TestNode, [name, given = {}], change: number): Promise<boolean> =>
  tell(node.world(killerAt(node, change)), node.name, name, given, 60_000).then(
    () => false,
    (error) => {
      if (!error.message.includes('killed by SIGKILL')) throw error
      return true
    },
  )

/** The sample is 1, 3, 6, 9, and then every sixth. */
const after = (change: number) => change + sampleOrAll(change === 1 ? 2 : change < 9 ? 3 : 6, 1)

/**
 * Calls `round` with rising numbers from 1, until it says that nothing was killed any more.
 * @returns the number of the last change before which it has killed
 */
export async function atEachChange(node: TestNode, round: (change: number) => Promise<boolean>): Promise<number> {
  for (let [last, change] = [0, 1]; ; [last, change] = [change, after(change)]) {
    try {
      if (!(await round(change))) return last
    } catch (error) {
      error.message = `killed before the last of these:\n${readFileSync(node.path('/run/changes'))}${error.message}`
      throw error
    }
  }
}
