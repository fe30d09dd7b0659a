import { globSync, readdirSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { backendNames } from '../../src/cluster/flannel/network.ts'
import config from '../../vitest.config.ts'
import { anywhere, withNodes } from '../setup/parts.ts'
import { choose, slowTests } from '../slow/catalog.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))
const read = (file: string) => readFileSync(`${root}${file}`, 'utf8')
const jobsOf = (name: string) => parse(read(`.github/workflows/${name}`)).jobs
const namesOf = (tests) => tests.map(({ name }) => name).sort()

test.each(readdirSync(`${root}.github/workflows`))(
  '%s is YAML, and each of its steps runs or uses something',
  (name) => {
    const steps = Object.values<{ steps: Record<string, unknown>[] }>(jobsOf(name)).flatMap((job) => job.steps ?? [job])
    expect(steps.length).toBeGreaterThan(0)
    expect(steps.filter(({ run, uses }) => typeof (run ?? uses) !== 'string')).toEqual([])
  },
)

test('each test file is run by .ci/run or by a workflow', () => {
  const { scripts } = JSON.parse(read('package.json'))
  expect(read('.ci/run')).toMatch(/ npm ci;.* npm test &\n.* npm run test:nodes -- --yes /s)
  expect(scripts).toMatchObject({ test: 'node test/anywhere.ts', 'test:nodes': 'node test/with-nodes.ts' })
  const weekly: string = jobsOf('drills.yml').standin.steps.at(-1).run

  // A word after the project's name would choose among its files. The next test has the slow ones.
  const commands = [...[...anywhere, ...withNodes].flat().map(({ argv }) => argv.join(' ')), weekly].join('\n')
  const whole = ['drill', 'real', ...[...commands.matchAll(/--project (\w+)(?= --|;|$)/gm)].map(([, name]) => name)]
  const run = config.test.projects
    .filter(({ test }) => whole.includes(test.name))
    .flatMap(({ test: { include, exclude = [] } }) => globSync(include, { cwd: root, exclude }))
  const all = globSync('**/*.test.*', { cwd: root, exclude: ['**/node_modules'] })
  expect(all).toContain('test/packaging/workflows.test.ts')
  expect(run.sort()).toEqual(all.sort())
})

test('each slow test has a weekly job', () => {
  const { 'on-releases': onReleases, 'own-cluster': real } = jobsOf('real.yml')
  const names = [
    ...[jobsOf('drills.yml').drill, real].flatMap(({ strategy }) => strategy.matrix.test),
    ...onReleases.strategy.matrix.include.map(({ test }) => test),
  ]
  expect(namesOf(choose(names))).toEqual(namesOf(slowTests))
})

test('that job sets each variable without which a real test is skipped or fails', () => {
  const { run } = jobsOf('slow-test.yml').run.steps.find(({ id }) => id === 'test')
  // Without REAL_IMAGES and REAL_CHART, a test downloads the releases.
  const withDefault = ['REAL_IMAGES', 'REAL_CHART', 'REAL_LAB']
  const needed = choose(['core', 'real']).flatMap(({ file }) => read(file).match(/REAL_[A-Z0-9_]+/g) ?? [])
  expect(needed.filter((name) => !withDefault.includes(name) && !run.includes(`${name}=`))).toEqual([])
})

test('the gate runs on each backend', () => {
  const options = choose(['gate']).map((gate) => gate.options.join(' '))
  const backends = options.map((one) => /--flannel-backend (\S+)/.exec(one)?.[1] ?? 'vxlan')
  expect(new Set(backends)).toEqual(new Set(backendNames))
})

test('nothing is published before both test commands and the core have passed', () => {
  const { version: _, test: tests, core, package: packed, publish, ...others } = jobsOf('release.yml')
  expect(tests.uses).toBe('./.github/workflows/test.yml')
  const lastSteps = Object.values(jobsOf('test.yml')).map(({ steps }) => steps.at(-1).run)
  expect(lastSteps).toEqual(['npm cit', expect.stringMatching(/ npm run test:nodes -- --yes$/)])
  expect(core.uses).toBe('./.github/workflows/slow-test.yml')
  expect(core.with.test).toContain('matrix.test')
  expect(namesOf(choose(core.strategy.matrix.test))).toEqual(namesOf(choose(['core'])))
  expect([packed.needs, publish.needs, others]).toEqual([['version', 'test', 'core'], 'package', {}])
})
