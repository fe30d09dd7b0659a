import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, describe, expect, test } from 'vitest'
import type { Plan } from '../../src/engine/model.ts'
import { readPlanFile } from '../../src/engine/plan-file.ts'
import { listedSteps } from '../../src/report/plan-summary.ts'
import { someFacts } from '../support/some-facts.ts'

const main = fileURLToPath(new URL('../../src/cli/main.js', import.meta.url))
const lab = fileURLToPath(new URL('../../inventory/lab.yaml', import.meta.url))
const folder = mkdtempSync(join(tmpdir(), 'plan-'))
afterAll(() => rmSync(folder, { recursive: true }))

const facts = join(folder, 'facts.json')
writeFileSync(facts, JSON.stringify({ ...someFacts(), cluster: 'lab' }))

function plan(...args: string[]): string {
  return execFileSync(process.execPath, [main, 'plan', '-i', lab, '--facts', facts, ...args], {
    encoding: 'utf8',
    stdio: 'pipe',
  })
}

async function planAndRun(blocked: object, ...options: string[]) {
  const own = mkdtempSync(join(folder, 'blocked-'))
  const [file, inventory, output, stateDir] = ['facts.json', 'inventory.yaml', 'plan.json', 'state'].map((name) =>
    join(own, name),
  )
  writeFileSync(file, JSON.stringify({ ...blocked, cluster: 'lab' }))
  // Without the lab's SSH files, which a run would want to see.
  writeFileSync(inventory, readFileSync(lab, 'utf8').replace(/^ssh:\n( .*\n)+/m, ''))
  const migrate = (...args: string[]) =>
    spawnSync(process.execPath, [main, ...args, '-i', inventory], { encoding: 'utf8' })
  const planned = migrate('plan', '--facts', file, '-o', output)
  const refused = migrate('run', output, '--yes', '--state-dir', stateDir, ...options)
  return { planned, saved: (await readPlanFile(output)).plan, refused, stateDir }
}

describe('planning offline, from a facts file', () => {
  test('-o keeps a plan that can be run, 0600; two plans of the same facts would do the same', async () => {
    const file = join(folder, 'plan.json')
    const printed: Plan = JSON.parse(plan('--json', '-o', file))
    const kept = await readPlanFile(file)
    expect(kept.plan).toEqual(printed)
    expect(kept.facts).toEqual(JSON.parse(readFileSync(facts, 'utf8')))
    expect(statSync(file).mode & 0o777).toBe(0o600)
    const shown = execFileSync(process.execPath, [main, 'plan', '-i', lab, '--show', file, '--json'], {
      encoding: 'utf8',
    })
    expect(JSON.parse(shown)).toEqual(printed)
    const again: Plan = JSON.parse(plan('--format', 'json'))
    expect(again.id).not.toBe(printed.id)
    expect(again.changesDigest).toBe(printed.changesDigest)
  })

  test('the two orders are two plans; text and Markdown name every step', () => {
    const staged: Plan = JSON.parse(plan('--json'))
    const other: Plan = JSON.parse(plan('--json', '--order', 'flannel-first'))
    expect(other.changesDigest).not.toBe(staged.changesDigest)
    const text = plan('--verbose')
    const markdown = plan('--format', 'markdown')
    for (const step of listedSteps(staged)) {
      expect(text).toContain(step.stepId)
      expect(markdown).toContain(`| ${step.phaseTitle} |`)
    }
  })

  test('another runbook makes another plan, and refuses parameters that it does not have', () => {
    const purge = [main, 'plan', '-i', lab, '--facts', facts, '--runbook', 'kube-router-purge']
    const blocked = spawnSync(process.execPath, [...purge, '--json'], { encoding: 'utf8' })
    // On these facts the controller runs.
    expect(blocked.status).toBe(3)
    expect(JSON.parse(blocked.stdout)).toMatchObject({ runbook: 'kube-router-purge', params: {} })
    const { status, stderr } = spawnSync(process.execPath, [...purge, '--order', 'flannel-first'], { encoding: 'utf8' })
    expect(status).toBe(2)
    expect(stderr).toContain('kube-router-purge does not take --order')
    const change = [main, 'plan', '-i', lab, '--facts', facts, '--runbook', 'routing-mode-change']
    const modeless = spawnSync(process.execPath, change, { encoding: 'utf8' })
    expect(modeless.status).toBe(2)
    expect(modeless.stderr).toContain('routing-mode-change needs a valid --to')
    const native = spawnSync(process.execPath, [...change, '--to', 'native', '--json'], { encoding: 'utf8' })
    expect(JSON.parse(native.stdout)).toMatchObject({ runbook: 'routing-mode-change', params: { to: 'native' } })
  })

  test('--compare shows every way, the one in place first, and takes nothing that chooses one', () => {
    expect(plan('--compare')).toMatch(
      /^ +k3s-flannel-to-cilium-in-place$.* k3s-flannel-to-cilium staged$.*-live open$.*-live closed$/ms,
    )
    expect(JSON.parse(plan('--compare', '--json'))).toMatchObject([
      { runbook: 'k3s-flannel-to-cilium-in-place', open: [], pointsOfNoReturn: [{ from: 'commit' }] },
      {
        runbook: 'k3s-flannel-to-cilium',
        open: [{ from: 'kube-router-rules', to: 'policies-on' }],
        pointsOfNoReturn: [],
      },
      { params: { policies: 'open' }, pointsOfNoReturn: [{ from: 'flannel-off-flags' }] },
      { params: { policies: 'closed' }, open: [{ from: 'policies-off-servers', to: 'policies-on' }] },
    ])
    const both = [main, 'plan', '-i', lab, '--facts', facts, '--compare', '--order', 'flannel-first', '-o', 'x']
    const { status, stderr } = spawnSync(process.execPath, both, { encoding: 'utf8' })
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
