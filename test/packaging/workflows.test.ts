import { globSync, readdirSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { releaseProved } from '../../src/cluster/in-place/checks.ts'
import config from '../../vitest.config.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))
const read = (file: string) => readFileSync(`${root}${file}`, 'utf8')
const jobsOf = (name: string) => parse(read(`.github/workflows/${name}`)).jobs

test.each(
  readdirSync(`${root}.github/workflows`),
)('%s is YAML, and each of its steps runs or uses something', (name) => {
  const steps = Object.values<{ steps: Record<string, unknown>[] }>(jobsOf(name)).flatMap((job) => job.steps)
  expect(steps.length).toBeGreaterThan(0)
  expect(steps.filter(({ run, uses }) => typeof (run ?? uses) !== 'string')).toEqual([])
})

test('each kind of test runs in npm test or in a workflow', () => {
  const { scripts } = JSON.parse(read('package.json'))
  const slow = [...read('test/side-by-side.sh').matchAll(/npm run ([\w:]+)/g)].map(([, name]) => name)
  const names = ['check', ...slow, ...jobsOf('drills.yml').drill.strategy.matrix.script]
  const run = names.map((name) => /--project (\S+)(?: --|$)/.exec(scripts[name])?.[1])
  expect([...run, 'real'].sort()).toEqual(config.test.projects.map(({ test }) => test.name).sort())
})

test('real.yml runs each real test, and moves running pods only with releases that pre-flight allows', () => {
  const { include, cilium, files } = jobsOf('real.yml').runbooks.strategy.matrix
  const cells = [...include, ...cilium.flatMap((cilium) => files.map((files) => ({ cilium, files })))]
  const tests = globSync('test/**/*.real.test.ts', { cwd: root })
  const versionsFor = (file: string) =>
    cells.filter(({ files }) => files.split(' ').some((name) => file.includes(name))).map(({ cilium }) => cilium)
  expect(tests.filter((file) => versionsFor(file).length === 0)).toEqual([])

  const inPlace = tests.filter((file) => read(file).includes("'keep'"))
  expect(inPlace).toContain('test/lab/in-place.real.test.ts')
  const isBlocked = (version: string) => releaseProved({ cilium: { version } }).level === 'blocks'
  expect(inPlace.flatMap(versionsFor).filter(isBlocked)).toEqual([])
})
