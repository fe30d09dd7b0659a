/** Two recordings and a plan, compared. Pure. */
import { isDeepStrictEqual } from 'node:util'
import { changesAtCommit, withoutChance } from './at-commit.ts'
import { type Cell, cells, type Dimension, dimensionNames, dimensions, idOf } from './cells.ts'
import { type Difference, type Known, knownDifferences } from './known.ts'
import { cellsOf, outcomeText, type Recording } from './outcome.ts'

export interface Comparison {
  /** By the words with which the plan named them. */
  named: Map<string, Difference[]>
  unnamed: Difference[]
}

/** Each needs its own words. What is lost has no source, and that is no second change. */
const changesOf = ({ before, after }: Difference) =>
  (['fate', 'source', 'sticks'] as const).filter(
    (part) => before[part] !== undefined && after[part] !== undefined && before[part] !== after[part],
  )

/** A plan's lines are wrapped. */
const inOneLine = (text: string) => text.replaceAll(/\s+/g, ' ')

const differencesOf = (first: Recording, second: Recording): Difference[] =>
  cellsOf(first.cluster).flatMap((cell) => {
    const [before, after] = [first.cells[idOf(cell)], second.cells[idOf(cell)]]
    if (before === undefined || after === undefined)
      throw new Error(`a recording lacks the cell ${idOf(cell)}. Record it again`)
    return isDeepStrictEqual(before, after) ? [] : { cell, before, after }
  })

/** @param plan what `migrate plan` printed before the run */
export function compare(first: Recording, second: Recording, plan: string): Comparison {
  const planned = inOneLine(plan)
  const announced = knownDifferences(second.cluster).filter(({ words }) => planned.includes(words))
  return sorted(differencesOf(first, second), announced)
}

export const compareWithTrial = (trial: Recording, end: Recording): Comparison =>
  sorted(differencesOf(withoutChance(trial), withoutChance(end)), changesAtCommit)

function sorted(differences: readonly Difference[], announced: readonly Known[]): Comparison {
  const named = Map.groupBy(differences, (one) => {
    const words = changesOf(one).map(
      (change) => announced.find(({ of, covers }) => of === change && covers(one.cell, one.before, one.after))?.words,
    )
    return words.includes(undefined) ? '' : (words[0] ?? '')
  })
  const unnamed = named.get('') ?? []
  named.delete('')
  return { named, unnamed }
}

/** Stands for every cell that has one of these values in each dimension. */
type Box = Record<Dimension, readonly string[]>

const isIn = (box: Box, cell: Cell) => dimensionNames.every((name) => box[name].includes(cell[name]))

/** Which dimension a box grows in first decides how large it gets, so several orders are tried. */
const orders = dimensionNames.map((_, at) => [...dimensionNames.slice(at), ...dimensionNames.slice(0, at)].toReversed())

/** Few lines that together describe exactly these cells. A dimension that does not matter is left out. */
export function describe(some: readonly Cell[]): string[] {
  const ids = new Set(some.map(idOf))
  const others = cells.filter((cell) => !ids.has(idOf(cell)))
  const lines: string[] = []
  let left = some
  for (let seed = left[0]; seed !== undefined; seed = left[0]) {
    const tried = orders
      .map((order) => grown(seed, others, order))
      .map((box) => ({ box, inside: left.filter((cell) => isIn(box, cell)) }))
    const { box, inside } = tried.reduce((best, one) => (one.inside.length > best.inside.length ? one : best))
    lines.push(lineOf(inside, others))
    left = left.filter((cell) => !isIn(box, cell))
  }
  return lines
}

const around = (some: readonly Cell[]): Box => {
  const values = dimensionNames.map((name) => [
    name,
    dimensions[name].filter((value) => some.some((cell) => cell[name] === value)),
  ])
  return Object.fromEntries(values)
}

/** A box around the seed that can't take another value without one of the others. */
function grown(seed: Cell, others: readonly Cell[], order: readonly Dimension[]): Box {
  const box = around([seed])
  for (const name of order) {
    box[name] = dimensions[name]
    const taken = new Set(others.filter((cell) => isIn(box, cell)).map((cell) => cell[name]))
    box[name] = dimensions[name].filter((value) => !taken.has(value))
  }
  return box
}

function lineOf(inside: readonly Cell[], others: readonly Cell[]): string {
  let box = around(inside)
  const parts = dimensionNames.toReversed().flatMap((name) => {
    const wide = { ...box, [name]: dimensions[name] }
    if (others.some((cell) => isIn(wide, cell))) return `${name}: ${box[name].join(', ')}`
    box = wide
    return []
  })
  return parts.toReversed().join('; ') || 'every cell'
}

/** What was named is only counted. The rest is grouped by what changed, the largest group first. */
export function show({ named, unnamed }: Comparison): string {
  const namedCount = [...named.values()].flat().length
  const groups = Map.groupBy(unnamed, ({ before, after }) => `${outcomeText(before)} -> ${outcomeText(after)}`)
  const lines = [
    `${cells.length} cells, ${namedCount + unnamed.length} differ, ${unnamed.length} of them not named`,
    ...[...named].map(([words, some]) => `named, ${some.length} cells: ${words}`),
    ...[...groups]
      .toSorted(([, one], [, other]) => other.length - one.length)
      .flatMap(([change, some]) => [
        `NOT NAMED, ${some.length} cells: ${change}`,
        ...describe(some.map(({ cell }) => cell)).map((line) => `    ${line}`),
      ]),
  ]
  return `${lines.join('\n')}\n`
}
