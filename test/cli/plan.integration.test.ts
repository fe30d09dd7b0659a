import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, describe, expect, test } from 'vitest'
import type { Plan } from '../../src/engine/model.ts'
import { readPlanFile } from '../../src/engine/plan-file.ts'
import { listedSteps } from '../../src/report/plan-summary.ts'
import { migrateInProcess } from '../support/in-process.ts'
import { someFacts } from '../support/some-facts.ts'

const main = fileURLToPath(new URL('../../src/cli/main.js', import.meta.url))
const lab = fileURLToPath(new URL('../../inventory/lab.yaml', import.meta.url))
const folder = mkdtempSync(join(tmpdir(), 'plan-'))
afterAll(() => rmSync(folder, { recursive: true }))

const facts = join(folder, 'facts.json')
writeFileSync(facts, JSON.stringify({ ...someFacts(), cluster: 'lab' }))

const tryPlan = (...args: string[]) => migrateInProcess(['plan', '-i', lab, '--facts', facts, ...args])

async function plan(...args: string[]): Promise<string> {
  const { status, stdout, stderr } = await tryPlan(...args)
  expect(status, stderr).toBe(0)
  return stdout
}

async function planAndRun(blocked: object, ...options: string[]) {
  const own = mkdtempSync(join(folder, 'blocked-'))
  const [file, inventory, output, stateDir] = ['facts.json', 'inventory.yaml', 'plan.json', 'state'].map((name) =>
    join(own, name),
  )
  writeFileSync(file, JSON.stringify({ ...blocked, cluster: 'lab' }))
  // Without the lab's SSH files, which a run would want to see.
  writeFileSync(inventory, readFileSync(lab, 'utf8').replace(/^ssh:\n( .*\n)+/m, ''))
  const migrate = (...args: string[]) => migrateInProcess([...args, '-i', inventory])
  const planned = await migrate('plan', '--facts', file, '-o', output)
  const refused = await migrate('run', output, '--yes', '--state-dir', stateDir, ...options)
  return { planned, saved: (await readPlanFile(output)).plan, refused, stateDir }
}

describe('planning offline, from a facts file', () => {
  test('-o keeps a plan that can be run, 0600; two plans of the same facts would do the same', async () => {
    const file = join(folder, 'plan.json')
    const printed: Plan = JSON.parse(await plan('--json', '-o', file))
    const kept = await readPlanFile(file)
    expect(kept.plan).toEqual(printed)
    expect(kept.facts).toEqual(JSON.parse(readFileSync(facts, 'utf8')))
    expect(statSync(file).mode & 0o777).toBe(0o600)
    const shown = await migrateInProcess(['plan', '-i', lab, '--show', file, '--json'])
    expect([shown.status, JSON.parse(shown.stdout)]).toEqual([0, printed])
    // In another process, so that the digest owes nothing to the state of this one.
    const anew = [main, 'plan', '-i', lab, '--facts', facts, '--format', 'json']
    const again: Plan = JSON.parse(execFileSync(process.execPath, anew, { encoding: 'utf8' }))
    expect(again.id).not.toBe(printed.id)
    expect(again.changesDigest).toBe(printed.changesDigest)
  })

  test('the two orders are two plans; text and Markdown name every step', async () => {
    const staged: Plan = JSON.parse(await plan('--json'))
    const other: Plan = JSON.parse(await plan('--json', '--order', 'flannel-first'))
    expect(other.changesDigest).not.toBe(staged.changesDigest)
    const text = await plan('--verbose')
    const markdown = await plan('--format', 'markdown')
    for (const step of listedSteps(staged)) {
      expect(text).toContain(step.stepId)
      expect(markdown).toContain(`| ${step.phaseTitle} |`)
    }
  })

  test('another runbook makes another plan, and refuses parameters that it does not have', async () => {
    const purge = ['--runbook', 'kube-router-purge']
    const blocked = await tryPlan(...purge, '--json')
    // On these facts the controller runs.
    expect(blocked.status).toBe(3)
    expect(JSON.parse(blocked.stdout)).toMatchObject({ runbook: 'kube-router-purge', params: {} })
    const { status, stderr } = await tryPlan(...purge, '--order', 'flannel-first')
    expect(status).toBe(2)
    expect(stderr).toContain('kube-router-purge does not take --order')
    const change = ['--runbook', 'routing-mode-change']
    const modeless = await tryPlan(...change)
    expect(modeless.status).toBe(2)
    expect(modeless.stderr).toContain('routing-mode-change needs a valid --to')
    const native = await tryPlan(...change, '--to', 'native', '--json')
    expect(JSON.parse(native.stdout)).toMatchObject({ runbook: 'routing-mode-change', params: { to: 'native' } })
  })

  test('--compare shows every way, the one in place first, and takes nothing that chooses one', async () => {
    expect(await plan('--compare')).toMatch(
      /^ +k3s-flannel-to-cilium-in-place$.* k3s-flannel-to-cilium staged$.*-live open$.*-live closed$/ms,
    )
    expect(JSON.parse(await plan('--compare', '--json'))).toMatchObject([
      { runbook: 'k3s-flannel-to-cilium-in-place', open: [], pointsOfNoReturn: [{ from: 'commit' }] },
      {
        runbook: 'k3s-flannel-to-cilium',
        open: [{ from: 'kube-router-rules', to: 'policies-on' }],
        pointsOfNoReturn: [],
      },
      { params: { policies: 'open' }, pointsOfNoReturn: [{ from: 'flannel-off-flags' }] },
      { params: { policies: 'closed' }, open: [{ from: 'policies-off-servers', to: 'policies-on' }] },
    ])
    const { status, stderr } = await tryPlan('--compare', '--order', 'flannel-first', '-o', 'x')
    expect([status, stderr]).toEqual([2, expect.stringContaining("option '--compare' cannot be used with option")])
  })

  test('what blocks is printed with the plan, the exit says so, and run refuses it before it writes anything', async () => {
    const broken = someFacts()
    const node = broken.nodes.s1
    if (!node?.etcd) throw new Error('fixture')
    const { etcd } = node
    const nodes = { ...broken.nodes, s1: { ...node, etcd: { ...etcd, isLearner: true } } }
    const { planned, refused, stateDir } = await planAndRun({ ...broken, nodes })
    expect(planned.stdout).toMatch(/^FAILED, and blocks a run \(1\)$/m)
    expect(planned.status).toBe(3)
    expect(planned.stdout + planned.stderr).not.toContain('migrate run')
    expect([refused.status, refused.stdout]).toEqual([3, ''])
    expect(refused.stderr).toMatch(/is blocked\. Nothing was changed:\n {2}Expected.*\n +Found: .*learner/)
    expect(existsSync(stateDir)).toBe(false)
  })

  test.for([
    ['--until', 'trial'],
    ['--trial-for', '1h'],
  ])('while the API is down, a plan has only checks, and run %s %s says what blocks', async (options) => {
    const down = someFacts()
    Object.assign(down.kube, { reachable: false, error: 'connection refused' })
    const { saved, refused } = await planAndRun(down, ...options)
    expect(new Set(saved.steps.map(({ phaseId }) => phaseId))).toEqual(new Set(['checks']))
    expect(refused.stderr).toMatch(/is blocked\. Nothing was changed:.*connection refused/s)
    expect(refused.status).toBe(3)
  })
})
