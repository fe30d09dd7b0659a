import { expect, test } from 'vitest'
import { facts, inventory } from '../../packaging/reference/home.ts'
import { policySpecSchema } from '../../src/access/kube/policy-spec.ts'
import { builtin } from '../../src/library/steps.ts'
import { warningsOf } from '../../src/report/findings-text.ts'
import { phaseWords, stepWords } from '../../src/report/phase-words.ts'
import { listedSteps, summarise } from '../../src/report/plan-summary.ts'
import { planText } from '../../src/report/plan-text.ts'
import { testedLine } from '../../src/run/tested-line.ts'
import { homePlan } from '../support/home-plan.ts'

const native = {
  kubeProxyReplacement: true,
  routingMode: 'native',
  autoDirectNodeRoutes: true,
  bpf: { masquerade: true },
}

const linesBeforeSteps = (text: string) => text.split('\n').findIndex((line) => line.startsWith('Steps'))

test('the example has at most 25 lines before its steps, also at 80 columns', async () => {
  const text = planText(await homePlan(), { colour: false, width: 80, verbose: false })
  expect(linesBeforeSteps(text)).toSatisfy((lines) => lines > 0 && lines <= 25)
})

test('with native routing and without kube-proxy, at most 45 lines and five warnings', async () => {
  const plan = await homePlan(native)
  const text = planText(plan, { colour: false, width: 120, verbose: false })
  expect(linesBeforeSteps(text)).toSatisfy((lines) => lines > 0 && lines <= 45)
  expect(warningsOf(plan.findings).length).toBeLessThanOrEqual(5)
})

test('the phases show every interruption, and --verbose every step and finding', async () => {
  const plan = await homePlan(native)
  const [short, whole] = [false, true].map((verbose) => planText(plan, { colour: false, width: 2000, verbose }))
  for (const { what } of summarise(plan).outages) expect(short).toContain(what)
  for (const { title } of listedSteps(plan)) expect(whole).toContain(title)
  for (const { level, detail } of plan.findings) if (level === 'warns') expect(whole).toContain(detail)
})

test('a policy that has an ipBlock for everything needs no step, and gives nothing more to read', async () => {
  const spec = policySpecSchema.parse({
    podSelector: { matchLabels: { app: 'shop' } },
    policyTypes: ['Egress'],
    egress: [{ to: [{ ipBlock: { cidr: '0.0.0.0/0' } }] }],
  })
  const plan = await homePlan(undefined, [{ namespace: 'web', name: 'out', spec }], { cilium: { version: '1.20.6' } })
  expect(plan.steps.map(({ stepId }) => stepId).filter((id) => id.startsWith('policies-'))).toEqual(['policies-same'])
  expect(plan.findings.filter(({ id }) => id === 'policies-same')).toMatchObject([{ level: 'fine' }])
})

test('the summary says what was tested, as no warning', async () => {
  const plan = await homePlan()
  const tested = testedLine({ plan, facts }, inventory)
  const [summary] = planText(plan, { colour: false, width: 120, verbose: false, tested }).split('\n\n')
  // Which of the two it is follows from the records of the tests: test/packaging/gate.test.ts
  expect(tested).toMatch(/^closest to this cluster: \d servers?, VXLAN, K3s .+ and Cilium .+|no recorded move/)
  expect(summary.replaceAll(/\s+/g, ' ')).toContain(` tested ${tested}`)
  expect(testedLine({ plan: { ...plan, runbook: 'stuck-pods' }, facts }, inventory)).toBeUndefined()
})

test('the summary announces the wait of new pods once', async () => {
  const text = planText(await homePlan(), { colour: false, width: 120, verbose: false })
  expect(text.match(/^ +delayed +new pods in the commit.*at most 2 min$/gm)).toHaveLength(1)
})

test('each phase says what it does, and only --verbose lists the ids', async () => {
  const plan = await homePlan()
  const [short, whole] = [false, true].map((verbose) => planText(plan, { colour: false, width: 2000, verbose }))
  // The example has SQLite, so no etcd snapshot is promised.
  expect(short).toMatch(
    /^ {2}Safety \(.*\): back up files and firewall rules; copy SQLite's database; start measuring interruptions$/m,
  )
  expect(short).toMatch(/^ {2}Commit \(.*restart K3s without flannel and kube-router$/m)
  for (const id of ['origin-kept', 'room-for-flannel'])
    expect([short, whole].map((text) => text.includes(id))).toEqual([false, true])
})

test("a phase names a person's own change by its title, and so all steps if none has words", () => {
  const step = (stepId: string, operation?: string) => ({ stepId, title: `Title of ${stepId}`, operation })
  expect(phaseWords([step('images', 'own.images'), step('decision'), step('pods-2')])).toBe(
    'Title of images; restart the pods',
  )
  expect(phaseWords([step('decision'), step('constructor')])).toBe('Title of decision; Title of constructor')
})

test('only steps that exist have words', () => {
  expect(Object.keys(stepWords).filter((id) => !Object.hasOwn(builtin, id))).toEqual([])
})
