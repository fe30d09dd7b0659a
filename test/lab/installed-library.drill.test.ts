/** The library and its examples as a user has them: installed from git (the last commit), in a folder without node_modules. */
import {
  appendFileSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { Lab } from '../../src/lab/lab.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { npm, PATH } from './support/npm.ts'
import { smallLab } from './support/small-lab.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))
const folder = mkdtempSync(join(tmpdir(), 'library-'))
const project = join(folder, 'project')
const mine = join(folder, 'mine')
const examples = join(project, 'node_modules/cni-migrate/examples')
const name = 'library'
let lab: Lab

beforeAll(async () => {
  mkdirSync(project)
  await npm(project, 'install', '--prefix', project, `git+file://${root}`)
  cpSync(examples, mine, { recursive: true })
  // This lab gets a new pod range, so the example is changed as its header says.
  const longhorn = join(mine, 'longhorn.ts')
  writeFileSync(longhorn, readFileSync(longhorn, 'utf8').replace("-in-place'", "'").replace("'commit'", "'quiet'"))
  lab = await smallLab({ name, servers: 1, agents: 1 })
})
afterAll(async () => {
  await takeDown(name)
  rmSync(folder, { recursive: true })
})

const sources = () => readdirSync(examples).filter((file) => file.endsWith('.ts'))
const environment = () => ({ PATH, MIGRATE_INVENTORY: lab.inventoryFile })
async function migrate(expected: number, args: string, env = {}) {
  const argv = [join(project, 'node_modules/.bin/migrate'), ...args.split(' ')] as const
  const { code, stdout, stderr } = await lab.run(argv, { cwd: mine, env: { ...environment(), ...env } })
  expect(code, `${args}\n${stdout.slice(-3000)}\n${stderr}`).toBe(expected)
  expect(stderr).not.toContain('Warning')
  return stdout + stderr
}
const keepalives = () =>
  Promise.all(
    lab.nodes.map(async (node) => Number(await onNode(lab, node.name, 'sysctl -n net.ipv4.tcp_keepalive_time'))),
  )

test('a program plans, stops at a checkpoint, resumes and rolls back', async () => {
  const before = await keepalives()
  writeFileSync(
    join(project, 'drive.mjs'),
    `import { execFileSync } from 'node:child_process'
    import { openCluster } from 'cni-migrate'
    const cluster = openCluster(process.env.MIGRATE_INVENTORY)
    const runbook = ${JSON.stringify(join(examples, 'sysctl.ts'))}
    const done = []
    const onEvent = (event) => event.kind.endsWith('-done') && done.push(event.kind)
    const { file } = await cluster.plan({ runbook })
    const ends = [await cluster.run(file, { runbook, confirm: () => 'stop' })]
    ends.push(await cluster.resume({ until: 'keepalive', onEvent }))
    const { next } = (await cluster.status()).runs[0]
    const both = await Promise.allSettled([cluster.resume({ until: 'keepalive' }), cluster.resume({ until: 'keepalive' })])
    // While this process lives on.
    execFileSync('node_modules/.bin/migrate', ['resume', '--yes'])
    const left = (await cluster.plan({ runbook })).plan.steps[0].tasks
    ends.push(await cluster.rollback({ onEvent }))
    const together = both.map((one) => one.value?.end ?? one.reason.exitCode).sort()
    console.log(JSON.stringify({ ends: ends.map(({ end }) => end), next, together, left, done }))`,
  )
  const { stdout, stderr } = await lab.run([process.execPath, 'drive.mjs'], { cwd: project, env: environment() })
  expect(stderr).toBe('')
  expect(JSON.parse(stdout)).toEqual({
    ends: ['stopped', 'stopped', 'rolled-back'],
    next: ['resume', 'rollback'],
    together: [3, 'stopped'],
    left: [],
    done: ['task-done', 'task-done', 'undo-done', 'undo-done'],
  })
  expect(await keepalives()).toEqual(before)
})

test('a step in the default migration is killed, resumed and rolled back; a changed file refuses the plan', async () => {
  const kubectl = (args: string) => onNode(lab, 's1', `k3s kubectl ${args}`)
  const { items } = JSON.parse(await kubectl('get deployments -A -o json'))
  const first = items.find(({ metadata }) => metadata.namespace !== 'kube-system')
  const claim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    spec: { accessModes: ['ReadWriteOnce'] },
    metadata: { name: 'disk', annotations: { 'volume.kubernetes.io/storage-provisioner': 'driver.longhorn.io' } },
  }
  const labels = { app: 'stored' }
  const volumes = [{ name: 'disk', persistentVolumeClaim: { claimName: 'disk' } }]
  const template = { metadata: { labels }, spec: { containers: first.spec.template.spec.containers, volumes } }
  const spec = { replicas: 2, selector: { matchLabels: labels }, template }
  for (const object of [claim, { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name: 'stored' }, spec }])
    await lab.exec('s1', ['k3s', 'kubectl', '-n', 'default', 'apply', '-f', '-'], { stdin: JSON.stringify(object) })
  const replicas = async () => JSON.parse(await kubectl('-n default get deployment stored -o json')).spec.replicas

  const url = 'http://127.0.0.1:8123/'
  const serve = `let asked = 0; http.createServer(({ url }, answer) => url === '/' ? answer.end(String(++asked)) : answer.end(() => { console.log(asked); process.exit() })).listen(8123, '127.0.0.1')`
  const application = lab.run([process.execPath, '-e', serve])
  const endApplication = () => lab.run([process.execPath, '-e', `fetch('${url}end')`])
  onTestFinished(async () => void (await endApplication()))

  const ours = '--runbook ./longhorn.ts'
  expect(await migrate(0, `plan ${ours} --app-url ${url} -o plan.json --verbose`)).toContain(
    'Scale down what uses Longhorn',
  )
  expect(await migrate(2, 'run plan.json --yes')).toContain('add --runbook FILE')
  await migrate(128 + 9, `run plan.json ${ours} --yes`, { MIGRATE_FAULT_POINT: 'task.afterApply:longhorn-down' })
  expect(await replicas()).toBe(0)

  appendFileSync(join(mine, 'workloads.ts'), '// changed\n')
  expect(await migrate(2, `run plan.json ${ours} --yes`)).toContain('workloads.ts differs')
  expect(await migrate(0, 'resume --yes')).toContain('continues with its own copy')
  expect(await replicas()).toBe(2)
  await endApplication()
  expect(Number((await application).stdout)).toBe(1)

  for (const file of sources()) rmSync(join(mine, file))
  await migrate(0, 'rollback --yes --to longhorn-down')
  expect(await replicas()).toBe(0)
  await migrate(0, 'rollback --yes')
  expect(await replicas()).toBe(2)
})
