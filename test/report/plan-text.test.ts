import { stripVTControlCharacters } from 'node:util'
import { describe, expect, test } from 'vitest'
import type { PlannedStep } from '../../src/engine/model.ts'
import { planMarkdown } from '../../src/report/plan-markdown.ts'
import { changesText, planText } from '../../src/report/plan-text.ts'
import { planFixture, wholeText } from './plan-fixture.ts'

const screen = { colour: false, width: 120, verbose: false }
const diffs = { colour: false, width: 120, maxDiffLines: 16 }

describe('the plan as text', () => {
  test('totals, findings, then one line a step', async () => {
    await expect(planText(planFixture, screen)).toMatchFileSnapshot('golden/plan.txt')
  })

  test('with --diff on a screen, long diffs are cut and say by how much', async () => {
    await expect(changesText(planFixture, planFixture.steps, diffs)).toMatchFileSnapshot('golden/changes.txt')
  })

  test('with --diff in a file, nothing is cut', () => {
    const text = changesText(planFixture, planFixture.steps, { ...diffs, maxDiffLines: Number.POSITIVE_INFINITY })
    expect(text.match(/^ {6}--A KUBE-POD-FW-/gm)).toHaveLength(300)
    expect(text).not.toContain('more lines')
  })

  test('no line is wider than the screen, but for a line of a file', () => {
    const lines = planText(planFixture, { ...screen, width: 100 }).split('\n')
    expect(lines.filter((line) => line.length > 100)).toEqual([])
  })

  test('what stands open and the point of no return stand at the top and at their step', () => {
    const steps = planFixture.steps.map((step) =>
      step.stepId === 'purge-kube-router'
        ? { ...step, exposure: 'every pod', pointOfNoReturn: 'it takes a restart' }
        : step,
    )
    const closed = { ...steps.at(-1), stepId: 'policies-on', exposure: 'nothing' } as PlannedStep
    const text = planText({ ...planFixture, steps: [...steps, closed] }, screen)
    expect(text).toMatch(/^ *unprotected +every pod, from purge-kube-router to policies-on, about \d+ s$/m)
    expect(text).toMatch(/^ *rollback +from purge-kube-router on: it takes a restart$/m)
    expect(changesText(planFixture, steps, diffs)).toMatch(
      /^ {2}unprotected +every pod\n {2}from here +it takes a restart$/m,
    )
  })

  test('colours change nothing but the colours', () => {
    const coloured = planText(planFixture, { ...screen, colour: true })
    expect(coloured).not.toBe(planText(planFixture, screen))
    expect(stripVTControlCharacters(coloured)).toBe(planText(planFixture, screen))
  })

  test('what a node sent cannot drive the terminal', () => {
    const hostile = '\u001b[2J\u009b31m\u202e\u0007\r'
    const plan = JSON.parse(JSON.stringify(planFixture).replaceAll('kube-router', JSON.stringify(hostile).slice(1, -1)))
    const text = wholeText(plan) + planMarkdown(plan)
    expect(text).toContain('\\x1b[2J')
    expect([...text].filter((c) => c !== '\n' && /[\p{Cc}\p{Cf}]/u.test(c))).toEqual([])
  })

  test('a digest that is none drives no terminal', () => {
    expect(wholeText({ ...planFixture, inventoryDigest: '\u001b[2J' })).toContain('inventory \\x1b[2J')
  })

  test('an empty plan says that nothing is to be done', () => {
    const text = planText({ ...planFixture, steps: [] }, screen)
    expect(text).toContain('Nothing to do')
    expect(text).not.toContain('Steps')
    expect(planMarkdown({ ...planFixture, steps: [] })).toContain('Nothing to do')
  })
})

describe('the plan as Markdown', () => {
  test('for a change board', async () => {
    await expect(planMarkdown(planFixture)).toMatchFileSnapshot('golden/plan.md')
  })

  test('a file that holds a fence cannot end the code block', () => {
    const [step] = planFixture.steps.filter(({ stepId }) => stepId === 'set-flags')
    if (step === undefined) throw new Error('fixture')
    const [task] = step.tasks
    if (task === undefined) throw new Error('fixture')
    const diffs = [{ subject: '/x', before: null, after: '```\n# not a heading\n````\n' }]
    const plan = { ...planFixture, steps: [{ ...step, tasks: [{ ...task, rendering: { summary: 'x', diffs } }] }] }
    expect(planMarkdown(plan)).toContain('`````diff\n')
  })
})
