import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { z } from 'zod'
import { type Lab, up } from '../../src/lab/lab.ts'
import { controlledTestSchema } from '../../src/report/controlled-test-report.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { migrate, mustMigrate } from './support/migrate.ts'

const name = 'ev-diagnosis'
let lab: Lab
let jobs: string[]
let scratch: string
beforeAll(async () => {
  scratch = mkdtempSync(join(tmpdir(), 'controlled-test-'))
  await takeDown(name)
  lab = await up({ name, agents: 0, scenario: 'reject-gap' })
  jobs = [...(await cronJobs()).keys()]
})
afterAll(async () => {
  await takeDown(name)
  rmSync(scratch, { recursive: true })
})

const jobSchema = z.looseObject({ spec: z.looseObject({ suspend: z.boolean().optional() }) })

/** `namespace/name` of each CronJob, and whether it is suspended and by whom. */
async function cronJobs(): Promise<Map<string, string>> {
  const objects = JSON.parse(await onNode(lab, 's1', 'k3s kubectl get cronjobs -A -o json')).items
  return new Map(
    objects.map((object) => {
      const mark = object.metadata.annotations?.['cni-migrate.io/suspended'] ?? ''
      const { spec } = jobSchema.parse(object)
      return [`${object.metadata.namespace}/${object.metadata.name}`, `${spec.suspend ?? false} ${mark}`.trim()]
    }),
  )
}
const all = (state: string) => new Map(jobs.map((job) => [job, state]))

/** Servers whose timer will resume the CronJobs. */
async function timers(): Promise<string[]> {
  const servers = lab.nodes.filter(({ role }) => role === 'server')
  const script = 'systemctl is-active cni-migrate-resume-cronjobs.timer || :'
  const states = await Promise.all(servers.map(({ name: node }) => onNode(lab, node, script)))
  return servers.flatMap(({ name: node }, index) => (states[index]?.trim() === 'active' ? [node] : []))
}

/** Starts a test, and sends it a signal as soon as all CronJobs are suspended. */
async function ended(how: 'SIGINT' | 'SIGKILL') {
  const pidFile = join(scratch, 'pid')
  const script = 'echo $$ > "$0"; exec migrate diagnose --suspend-cronjobs "$1" --duration 5s --for 1h'
  const env = { MIGRATE_INVENTORY: lab.inventoryFile }
  const running = lab.run(['sh', '-c', script, pidFile, jobs.join(',')], { env })
  const suspended = expect.poll(cronJobs, { interval: 2_000 }).toEqual(all('true controlled-test'))
  expect(await Promise.race([running, suspended.then(() => 'suspended')])).toBe('suspended')
  process.kill(Number(readFileSync(pidFile, 'utf8')), how)
  return await running
}

test('Ctrl-C while the CronJobs are suspended: they are resumed before migrate ends', async () => {
  const { stderr } = await ended('SIGINT')
  expect(stderr).toContain(`Resumed: ${jobs.toSorted().join(', ')}`)
  expect(await cronJobs()).toEqual(all('false'))
  expect(await timers()).toEqual([])
})

describe('killed while the CronJobs are suspended', () => {
  test('they are marked, each server has its timer, and the next command reports them', async () => {
    await ended('SIGKILL')
    expect(await cronJobs()).toEqual(all('true controlled-test'))
    expect(await timers()).toEqual(lab.nodes.filter(({ role }) => role === 'server').map((node) => node.name))
    const { stderr } = await migrate(lab, ['preflight'])
    expect(stderr).toContain(`migrate diagnose --suspend-cronjobs has suspended these CronJobs: ${jobs.join(', ')}`)
    expect(stderr).toContain('migrate diagnose --restore')
  })

  test('--restore resumes exactly those, and removes the timers', async () => {
    expect(await mustMigrate(lab, 'diagnose', '--restore')).toContain(`Resumed: ${jobs.toSorted().join(', ')}`)
    expect(await cronJobs()).toEqual(all('false'))
    expect(await timers()).toEqual([])
    expect(await mustMigrate(lab, 'diagnose', '--restore')).toContain('No test has left a CronJob suspended')
  })

  test('without an operator, a server resumes them by itself', async () => {
    await ended('SIGKILL')
    const [server = ''] = await timers()
    // What the timer does when its time has come.
    await onNode(lab, server, 'systemctl start cni-migrate-resume-cronjobs.service')
    await expect.poll(cronJobs, { interval: 1_000 }).toEqual(all('false'))
    await mustMigrate(lab, 'diagnose', '--restore')
    expect(await timers()).toEqual([])
  })
})

test('a complete test compares both periods, and resumes the CronJobs', async () => {
  const said = await mustMigrate(
    lab,
    'diagnose',
    '--json',
    '--suspend-cronjobs',
    jobs.join(','),
    '--duration',
    '60s',
    '--for',
    '60s',
  )
  const report = controlledTestSchema.parse(JSON.parse(said))
  expect(report.cronJobs).toEqual(jobs)
  expect(report.changes.during).toBeLessThan(report.changes.before)
  expect(report.failures?.during, said).toBeLessThan((report.failures?.before ?? 0) / 2)
  expect(report.rejects?.during, said).toBeLessThan((report.rejects?.before ?? 0) / 2)
  expect(await cronJobs()).toEqual(all('false'))
  expect(await timers()).toEqual([])
})

test('an unknown CronJob is refused before anything is changed', async () => {
  const { code, stderr } = await migrate(lab, ['diagnose', '--suspend-cronjobs', 'infra/nobody'])
  expect(code).toBe(2)
  expect(stderr).toContain('there is no CronJob infra/nobody')
  expect(await cronJobs()).toEqual(all('false'))
})
