/**
 * `npx node bench/scale/commands.ts [INSTALLED_PROGRAM]` installs the package, and prints the CPU time of each command that can work from saved facts.
 * The facts are those of examples/home, with copies of its agent and that agent's pods, or with many policies or values. A copy has no routes to the
 * other copies, so the input is linear. It exits with 1 if the time grows too fast with the policies or values.
 * main.ts measures a run, which needs the simulator in its own process.
 */
import { spawnSync } from 'node:child_process'
import { mkdtempDisposableSync, mkdtempSync, readFileSync, realpathSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Facts } from '../../src/model/facts/facts.ts'
import { table } from '../../src/report/table.ts'
import { peersOf } from '../../src/traffic/probes/node-paths.ts'
import { installPackage } from '../../test/lab/support/npm.ts'
import { shapes, withPolicies } from './policies.ts'

const inClone = (path: string): string => fileURLToPath(new URL(`../../${path}`, import.meta.url))

/** K3s' default range has room for 256 nodes. */
const home: Facts = JSON.parse(
  readFileSync(inClone('examples/home/facts.json'), 'utf8')
    .replaceAll('10.42.0.0/16', '10.48.0.0/12')
    .replace('[\\"server\\",', '[\\"server\\",\\"--cluster-cidr\\",\\"10.48.0.0/12\\",')
    .replaceAll('10.42.', '10.48.')
    .replaceAll(/(192\.168\.77\.\d+)\/24/g, '$1/16'),
)

function copyOf<Part>(part: Part, number: number): Part {
  const [high, low] = [number >> 8, number & 255]
  const text = JSON.stringify(part)
    .replaceAll('"a1"', `"a${number}"`)
    .replaceAll('192.168.77.21', `192.168.${100 + Math.floor(number / 250)}.${1 + (number % 250)}`)
    .replaceAll('10.48.1.', `10.${48 + high}.${low}.`)
    .replaceAll(/("(?:name|uid)":"[^"]*-[a-z0-9]{5,12})"/g, `$1${number}"`)
  return JSON.parse(text)
}

function factsOf(count: number): Facts {
  const facts = structuredClone(home)
  const ofAgent = {
    node: home.nodes.a1,
    listed: home.kube.nodes.filter(({ name }) => name === 'a1'),
    pods: home.kube.pods.filter(({ node }) => node === 'a1'),
  }
  for (let number = 2; number < count; number++) {
    const { node, listed, pods } = copyOf(ofAgent, number)
    if (node) facts.nodes[node.name] = node
    facts.kube.nodes.push(...listed)
    facts.kube.pods.push(...pods)
  }
  const names = Object.keys(facts.nodes)
  facts.paths = names.flatMap((from) =>
    peersOf(names, from).flatMap((to) =>
      (home.paths ?? [])
        .filter((path) => path.to === (to === 's1' ? 's1' : 'a1'))
        .map((path) => ({ ...path, from, to, address: facts.nodes[to]?.address ?? '' })),
    ),
  )
  return facts
}

const printsCpu = `data:text/javascript,process.on('exit', () => console.error('CPU', Object.values(process.cpuUsage()).reduce((a, b) => a + b)))`

const commands = [
  'plan --facts facts.json',
  'plan --facts facts.json --diff',
  'plan --facts facts.json -o plan.json',
  'plan --show plan.json',
  'policies --facts facts.json',
]

using folder = mkdtempDisposableSync(join(tmpdir(), 'commands-'))
const program = realpathSync(process.argv[2] ?? join(await installPackage(folder.path), 'migrate'))

/** @param values what the values file has, if there is one */
function cpuSeconds(facts: Facts, some: readonly string[], values?: object): number[] {
  const nodes = Object.values(facts.nodes).map(({ name, address, unit }) => ({ name, address, role: unit.role }))
  const cilium = { version: '1.20.6', podCidr: 'keep', ...(values && { valuesFile: 'values.yaml' }) }
  const files = {
    'inventory.yaml': { cluster: { name: facts.cluster }, nodes, cilium },
    'facts.json': facts,
    'values.yaml': values ?? {},
  }
  const cwd = mkdtempSync(join(folder.path, 'cluster-'))
  for (const [name, content] of Object.entries(files))
    writeFileSync(join(cwd, name), JSON.stringify(content), { mode: 0o600 })
  return some.map((command) => {
    const args = ['--import', printsCpu, program, ...command.split(' '), '-i', 'inventory.yaml']
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd, encoding: 'utf8', maxBuffer: 2 ** 29 })
    if (status !== 0) throw new Error(`${command} has ended with ${status}:\n${stdout.slice(-2_000)}\n${stderr}`)
    return Number(/^CPU (\d+)/m.exec(stderr)?.[1]) / 1e6
  })
}

// The first start fills Node's compile cache.
cpuSeconds(factsOf(4), commands)

const columns = [4, 100, 1_000].map((count) => [
  `${count} nodes`,
  ...cpuSeconds(factsOf(count), commands).map((one) => one.toFixed(1)),
])
const rows = ['s of CPU', ...commands].map((title, at) => [title, ...columns.map((column) => column[at] ?? '')])
console.log(table(rows, 120).join('\n'))

/** Ten times the input may take so many times as long. */
const mostGrowth = 6

function growth(title: string, count: number, plan: (count: number) => number[]): string[] {
  const [few = 0, many = 0] = [count, 10 * count].flatMap(plan)
  if (many > mostGrowth * few) process.exitCode = 1
  return [`${count} ${title}`, few.toFixed(1), many.toFixed(1), (many / few).toFixed(1)]
}

const onlyPlan = commands.slice(0, 1)
const keys = (count: number) =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`key-${at}`, `text ${at}`]))
const grown = [
  ['plan, s of CPU', 'so many', '10 times as many', 'ratio'],
  ...Object.entries(shapes).map(([name, shape]) =>
    growth(`policies ${name}`, 100, (count) => cpuSeconds(withPolicies(factsOf(4), count, shape), onlyPlan)),
  ),
  growth('keys under extraConfig', 300, (count) => cpuSeconds(factsOf(4), onlyPlan, { extraConfig: keys(count) })),
]
console.log(`\n${table(grown, 120).join('\n')}`)
