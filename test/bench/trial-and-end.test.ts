import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { judgeLooks } from '../../bench/gate/trial-and-end.ts'
import { changesAtCommit } from '../../bench/matrix/at-commit.ts'
import { cells, idOf } from '../../bench/matrix/cells.ts'
import { compareWithTrial } from '../../bench/matrix/compare.ts'

const [arrives, lost] = [{ fate: 'arrives', source: 'the client' }, { fate: 'lost' }]
const recording = (isLost = (_cell) => false) => ({
  cluster: { hasCilium: true },
  cells: Object.fromEntries(cells.map((cell) => [idOf(cell), isLost(cell) ? lost : arrives])),
})
const toNode = ({ to }) => to === 'node'
const look = (open, walled) => ({ 'without a firewall': [recording(open)], 'with a firewall': [recording(walled)] })
const problems = (trial, end) => judgeLooks({ 'pods that moved': [trial, end] }).problems

test('a trial that is as the end passes', () => {
  expect(problems(look(undefined, toNode), look(undefined, toNode))).toEqual([])
})

test("a trial in which pods get past the node's firewall fails", () => {
  expect(problems(look(), look(undefined, toNode))).toEqual([expect.stringMatching(/with a firewall:.*to: node\n$/s)])
})

test('a trial that carries multicast fails', () => {
  const end = look(({ to }) => to === 'multicast', toNode)
  expect(problems(look(undefined, toNode), end)).toEqual([expect.stringMatching(/without a firewall:.*to: multicast/s)])
})

test('a firewall that closes nothing shows nothing', () => {
  expect(problems(look(), look())).toEqual([expect.stringContaining('the firewall does not decide')])
})

test('the list excuses no loss, and opens nothing that a policy forbids', () => {
  const named = (trial, end) => [...compareWithTrial(trial, end).named.values()].flat()
  const nothing = recording(() => true)
  expect(named(recording(), nothing)).toEqual([])
  expect(named(nothing, recording())).not.toEqual([])
  expect(named(nothing, recording()).filter(({ cell }) => cell.policy.endsWith('forbids'))).toEqual([])
})

test('the manual has the list, and no more', () => {
  const page = readFileSync(new URL('../../docs/traffic.md', import.meta.url), 'utf8')
  const [, section] = /^## What the commit changes\n(.*?)^## /ms.exec(page)
  const listed = section.match(/(?<=^- ).*/gm).map((line) => line.toLowerCase().split('. ')[0])
  expect(listed).toEqual([...new Set(changesAtCommit.map(({ words }) => words.toLowerCase()))])
})
