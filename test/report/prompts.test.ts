import { expect, test } from 'vitest'
import type { PlannedStep } from '../../src/engine/model.ts'
import type { StepInfo } from '../../src/engine/operator.ts'
import { mayChange } from '../../src/report/plan-summary.ts'
import { acceptsHarms, type Choice, guidedOperator, unattendedOperator } from '../../src/report/prompts.ts'
import { homePlan } from '../support/home-plan.ts'
import { planFixture } from './plan-fixture.ts'

function stepOf(id: string): PlannedStep {
  const step = planFixture.steps.find(({ stepId }) => stepId === id)
  if (step === undefined) throw new Error(`no step ${id} in the fixture`)
  return step
}

function infoOf(step: PlannedStep, canSkip = true): StepInfo {
  const tasks = step.tasks.map(({ target }) => ({ target, status: 'pending' as const }))
  return { canSkip, canRollBack: true, tasks }
}

/** An operator whose answers are given beforehand; keeps what was shown and offered. */
function scripted(answers: (string | null)[], plan = planFixture) {
  const log: string[] = []
  const offered: string[][] = []
  const named: string[][] = []
  const operator = guidedOperator({
    ask: {
      async select<T extends string>(_message: string, choices: readonly Choice<T>[]): Promise<T | null> {
        offered.push(choices.map(({ value }) => value))
        named.push(choices.map(({ name }) => name))
        const answer = answers.shift() ?? null
        if (answer === null) return null
        const choice = choices.find(({ value }) => value === answer)
        if (choice === undefined) throw new Error(`${answer} was not offered`)
        return choice.value
      },
    },
    write: (text) => log.push(text),
    renderer: {
      paused(question) {
        log.push('<pause>')
        return question().finally(() => log.push('<resume>'))
      },
    },
    plan,
    rollbackPreview: async () => ({ text: 'what a rollback does', costs: ['a harm of the preview'] }),
    text: { colour: false, width: 120 },
  })
  return { operator, log, offered, named }
}

test('a step is told with what, why, where, risk, way back, outage; then asked, the display at rest', async () => {
  const { operator, log } = scripted(['go'])
  const step = stepOf('stop-servers')
  expect(await operator.confirm(step, infoOf(step))).toBe('go')
  expect(log[0]).toBe('<pause>')
  expect(log.at(-1)).toBe('<resume>')
  expect(log[1]).toBe(`
Step 4 of 7: Stop K3s on the servers, one after the other, the lifeboat last
  why         flannel-backend is compared when a server joins, so all servers must change together.
  risk        The Kubernetes API is away until the servers are started again. Pods go on running and talking.
  rollback    K3s is started on all servers inside one window
  interrupts  40 s: control plane
  etcd up     0 of 3
  s1, s2, s3: stop k3s.service
`)
})

test('the diff is shown in full, as often as wanted, and then asked again', async () => {
  const { operator, log } = scripted(['diff', 'diff', 'stop'])
  const step = stepOf('purge-kube-router')
  expect(await operator.confirm(step, infoOf(step))).toBe('stop')
  const shown = log.filter((text) => text.includes('-:KUBE-POD-FW-'))
  expect(shown).toHaveLength(2)
  expect(shown[0]?.match(/^ {6}--A KUBE-POD-FW-/gm)).toHaveLength(300)
})

test('skipping is offered only where it is safe, and says why', async () => {
  const { operator, offered } = scripted(['skip', 'go', 'go'])
  const safe = stepOf('recreate-pods')
  expect(await operator.confirm(safe, infoOf(safe))).toBe('skip')
  await operator.confirm(safe, infoOf(safe, false))
  const unsafe = stepOf('stop-agents')
  await operator.confirm(unsafe, infoOf(unsafe))
  expect(offered).toEqual([
    ['go', 'diff', 'skip', 'stop', 'rollback'],
    ['go', 'diff', 'stop', 'rollback'],
    ['go', 'diff', 'stop', 'rollback'],
  ])
})

test('the point of no return is told, and agreed to in words', async () => {
  const { operator, log, named } = scripted(['go'])
  const step = { ...stepOf('stop-agents'), pointOfNoReturn: 'it takes a restart' }
  expect(await operator.confirm(step, infoOf(stepOf('stop-agents')))).toBe('go')
  expect(log[1]).toMatch(/^ {2}from here +it takes a restart$/m)
  expect(named).toEqual([expect.arrayContaining(['Yes, give up the quick rollback'])])
})

test('Enter does not end the trial, but goes on with a commit that has begun', async () => {
  const { operator, offered } = scripted(['stop', 'go'])
  const step = { ...stepOf('stop-agents'), stepId: 'commit', pointOfNoReturn: 'it takes a restart' }
  await operator.confirm(step, infoOf(step))
  await operator.confirm(step, { ...infoOf(step), tasks: [{ target: 's1', status: 'in-doubt' }] })
  expect(offered.map(([first]) => first)).toEqual(['stop', 'go'])
})

test('Ctrl-C at a question stops, it does not go on; the display is given back', async () => {
  const { operator, log } = scripted([null, null])
  const step = stepOf('stop-agents')
  expect(await operator.confirm(step, infoOf(step))).toBe('stop')
  expect(await operator.drift(step, 'a1', [{ path: '$.unit', before: 'k3s', now: 'k3s-\u001b[2J' }])).toBe('stop')
  expect(log.join('')).toContain('$.unit: "k3s" -> "k3s-\\u001b[2J"')
  expect(log.filter((text) => text === '<resume>')).toHaveLength(2)
})

test('unattended: every step, but never over something that is not as planned', async () => {
  const step = stepOf('stop-agents')
  expect(await unattendedOperator.confirm(step, infoOf(step))).toBe('go')
  expect(await unattendedOperator.drift(step, 'a1', [])).toBe('stop')
})

test('a rollback that is chosen at a step first says what it does, and can be declined', async () => {
  const step = planFixture.steps[3] as PlannedStep
  const declined = scripted(['rollback', 'stop', 'stop'])
  expect(await declined.operator.confirm(step, infoOf(step))).toBe('stop')
  expect(declined.log.join('')).toContain('what a rollback does')
  expect(await scripted(['rollback', 'go']).operator.confirm(step, infoOf(step))).toBe('rollback')
})

test('told to go on, a run asks again only where there is something to decide', async () => {
  const plan = await homePlan({ kubeProxyReplacement: true })
  const { operator, log, named } = scripted(Array(9).fill('go-on'), plan)
  const asked: string[] = []
  for (const step of plan.steps.filter(mayChange)) {
    const questions = named.length
    expect(await operator.confirm(step, infoOf(step))).toBe('go')
    if (named.length > questions) asked.push(step.stepId)
  }
  expect(asked).toEqual(['backup', 'switch', 'commit', 'services-values', 'settings-values', 'envoy-values'])
  expect(named.map((names) => names.find((name) => name.includes(', and ')))).toEqual([
    'Yes, and ask again at switch',
    'Yes, and ask again at commit',
    'Yes, give up the quick rollback, and ask again at services-values',
    'Yes, and ask again at settings-values',
    'Yes, and ask again at envoy-values',
    'Yes, and continue to the end without more questions',
  ])
  expect(log.find((text) => text.includes('End the trial'))).toContain('interrupt 20 s at commit-servers')
})

test('a difference from the plan is asked about all the same', async () => {
  const { operator } = scripted(['go-on', 'stop'], await homePlan())
  const step = (await homePlan()).steps.find(mayChange) as PlannedStep
  await operator.confirm(step, infoOf(step))
  expect(await operator.drift(step, 'a1', [])).toBe('stop')
})

test('the yes below the preview of a rollback covers the harms that it has named, and no other', async () => {
  const { operator, offered } = scripted(['rollback', 'go', 'stop'])
  const step = planFixture.steps.find(({ kind }) => kind === 'change')
  expect(await operator.confirm(step, infoOf(step))).toBe('rollback')
  expect([await operator.goOnWithout('a harm of the preview'), offered.length]).toEqual([true, 2])
  expect([await operator.goOnWithout('a newer harm'), offered.length]).toEqual([false, 3])
})

test.each([
  [['go', 'go'], true],
  [['go', 'stop'], false],
  [[null], false],
])('each harm has its own question, which shows the names: %j', async (answers, isAccepted) => {
  const harms = ['a', 'b'].map((name) => ({
    level: 'blocks',
    detail: `${name} ends`,
    fix: `move ${name}`,
    accept: [`pod-ends:shop/${name}`],
  }))
  const shown: string[] = []
  const left = [...answers]
  const select = async (_question, choices) => {
    shown.push(choices.at(-1).name)
    return left.shift()
  }
  const options = { ask: { select }, write: (text) => shown.push(text), file: 'i.yaml', text: { width: 80 } }
  expect([await acceptsHarms(harms, options), left]).toEqual([isAccepted, []])
  expect(shown.slice(0, 2)).toEqual([
    '\nHarm 1 of 2: a ends.\n  To avoid it: move a.\n',
    'Yes, and add to accept in i.yaml: pod-ends:shop/a',
  ])
})
