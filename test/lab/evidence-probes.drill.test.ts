import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { z } from 'zod'
import { InputError } from '../../src/base/errors.ts'
import { openBaselines, readBaseline } from '../../src/evidence/baseline/baselines.ts'
import type { Evidence, Series } from '../../src/evidence/baseline/evidence.ts'
import { type Lab, up } from '../../src/lab/lab.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { mustMigrate } from './support/migrate.ts'
import { quietCronJob, servicesServed } from './support/workload.ts'

const name = 'ev-prober'
let lab: Lab
let scratch: string
beforeAll(async () => {
  scratch = mkdtempSync(join(tmpdir(), 'evidence-'))
  await takeDown(name)
  lab = await up({ name, servers: 1, agents: 3 })
  // kube-router may refuse a new pod until its next sync. Another test covers that.
  await quietCronJob(lab)
  await servicesServed(lab)
})
afterAll(async () => {
  await takeDown(name)
  rmSync(scratch, { recursive: true })
})

/** What a watch could leave on the nodes: units, folders, processes. */
async function traces(): Promise<string[]> {
  const script = `systemctl list-units --all --plain --no-legend 'cni-migrate-evidence*' | cut -d' ' -f1
    ls -d /var/lib/cni-migrate/evidence* /run/cni-migrate* 2>/dev/null
    pgrep -f connect-prob[e]; :`
  const found = await Promise.all(lab.nodes.map(async (node) => (await onNode(lab, node.name, script)).split('\n')))
  return found.flat().filter((line) => line !== '')
}

const said = z.object({ kind: z.literal('baseline'), file: z.string(), endedEarly: z.boolean() })
const outcomes = ({ attempts }: Series) => new Set(attempts.map(([, , outcome]) => outcome))
const baseline = (file: string) => readBaseline(file, name)

/** Starts `migrate baseline` and sends it a signal as soon as it probes; what it said. */
async function signalled(signal: 'SIGINT' | 'SIGKILL') {
  const pidFile = join(scratch, signal)
  const script = 'echo $$ > "$0"; exec migrate baseline --json --duration 5m'
  const env = { MIGRATE_INVENTORY: lab.inventoryFile }
  const running = lab.run(['sh', '-c', script, pidFile], { env })
  const results = 'cat /var/lib/cni-migrate/evidence*/probe/results 2>/dev/null | wc -l'
  await expect
    .poll(async () => Number(await onNode(lab, lab.nodes[0]?.name ?? '', results)), { interval: 500 })
    .toBeGreaterThan(20)
  process.kill(Number(readFileSync(pidFile, 'utf8')), signal)
  return running
}

describe('a baseline of a healthy cluster', () => {
  let file: string
  let evidence: Evidence
  beforeAll(async () => {
    const output = said.parse(JSON.parse(await mustMigrate(lab, 'baseline', '--json', '--duration', '20s')))
    expect(output.endedEarly).toBe(false)
    file = output.file
    evidence = await baseline(file)
  })

  test('has every sort of pair, tried twice a second, or ten times if denied', () => {
    const sorts = new Set(evidence.series.map(({ sort }) => sort))
    for (const sort of ['same-node', 'cross-node', 'service', 'node', 'host-port', 'dns', 'api'] as const)
      expect(sorts).toContain(sort)
    expect(evidence.series.length).toBeGreaterThan(40)
    expect(evidence.series.length).toBeLessThanOrEqual(70)
    for (const { id, allowed, attempts } of evidence.series) {
      expect(attempts.length, id).toBeGreaterThan(2)
      // A busy node leaves attempts out, so the shortest step shows the pace.
      const stepsMs = attempts.slice(1).map(([atMs], index) => atMs - attempts[index][0])
      if (allowed !== false) expect(Math.min(...stepsMs), id).toBeLessThan(750)
    }
    expect(evidence.untilMs - evidence.fromMs).toBeGreaterThanOrEqual(20_000)
    expect(new Set(evidence.series.map(({ from }) => from)).size).toBeGreaterThan(10)
  })

  test('allowed pairs always connect, and denied pairs never do', () => {
    const broken = evidence.series.filter((one) => one.allowed !== false && [...outcomes(one)].join() !== 'ok')
    expect(broken.map(({ id, attempts }) => [id, attempts.filter(([, , outcome]) => outcome !== 'ok')])).toEqual([])
    const open = evidence.series.filter((one) => one.allowed === false && outcomes(one).has('ok'))
    expect(open.map(({ id }) => id)).toEqual([])
    expect(evidence.series.filter(({ allowed }) => allowed === false).length).toBeGreaterThan(5)
  })

  test('has pairs with and without a policy at either end', () => {
    const ways = new Set(evidence.series.map((one) => `${one.fromSelected} ${one.toSelected}`))
    expect(ways.size).toBe(4)
  })

  test('HTTP attempts have the time of the first byte, and the server saw the address of the pod', () => {
    const http = evidence.series.filter(({ kind, allowed }) => kind === 'http' && allowed)
    expect(http.length).toBeGreaterThan(10)
    for (const one of http) for (const [, , , firstByteMs] of one.attempts) expect(firstByteMs).not.toBeNull()
    const addresses = new Map(evidence.facts.kube.pods.map((pod) => [`${pod.namespace}/${pod.name}`, pod.ip]))
    const between = evidence.series.filter(
      ({ sort, kind, allowed }) => sort === 'cross-node' && kind === 'http' && allowed,
    )
    for (const one of between) expect(one.sourceSeen).toBe(addresses.get(one.from))
  })

  test('does not count its own attempts as rejects, and has signals of every node', () => {
    expect(evidence.rejects.map(({ node }) => node).sort()).toEqual(lab.nodes.map((node) => node.name).sort())
    expect(evidence.rejects.flatMap(({ rejects }) => rejects)).toEqual([])
    expect(Object.keys(evidence.signals).sort()).toEqual(lab.nodes.map((node) => node.name).sort())
  })

  test('is a file with mode 0600 that is never overwritten', async () => {
    expect(statSync(file).mode & 0o777).toBe(0o600)
    const before = readFileSync(file)
    const stateDir = dirname(dirname(dirname(file)))
    await expect(openBaselines(stateDir, name).save(evidence, 'baseline')).rejects.toThrow(InputError)
    expect(readFileSync(file)).toEqual(before)
    expect(await openBaselines(stateDir, name).newest()).toBe(file)
  })

  test('leaves nothing on the nodes', async () => {
    expect(await traces()).toEqual([])
  })
})

test('Ctrl-C keeps what was measured, says so, and leaves nothing on the nodes', async () => {
  const { code, stdout } = await signalled('SIGINT')
  expect(code).toBe(0)
  const output = said.parse(JSON.parse(stdout))
  expect(output.endedEarly).toBe(true)
  expect((await baseline(output.file)).series.flatMap(({ attempts }) => attempts).length).toBeGreaterThan(20)
  expect(await traces()).toEqual([])
})

test('after a kill, the units on the nodes go on, and the next commands remove them', async () => {
  const { code } = await signalled('SIGKILL')
  expect(code).toBe(137)
  expect((await traces()).length).toBeGreaterThan(0)
  await mustMigrate(lab, 'diagnose', '--duration', '5s')
  // A recording of flows must outlast other commands. It ends by itself, or with the next baseline.
  expect(new Set(await traces())).toEqual(new Set(['/run/cni-migrate-flows']))
  await mustMigrate(lab, 'baseline', '--duration', '5s')
  expect(await traces()).toEqual([])
})
