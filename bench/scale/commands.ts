/**
 * `npx node bench/scale/commands.ts` installs the package, and prints the CPU time of each command that can work from saved facts.
 * The facts are those of examples/home, with copies of its agent and that agent's pods, or of its policy. A copy has no routes to the
 * other copies, so the input is linear. main.ts measures a run, which needs the simulator in its own process.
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

/** Each selects one of the two apps of the original, and opens another port. */
function withPolicies(facts: Facts, count: number): Facts {
  const [policy] = facts.kube.policies
  for (let number = facts.kube.policies.length; number < count; number++) {
    const text = JSON.stringify({ ...policy, name: `copy-${number}` }).replace('"port":8080', `"port":${8080 + number}`)
    facts.kube.policies.push(JSON.parse(number % 2 === 0 ? text : text.replace('"app":"db"', '"app":"shop"')))
  }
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
const program = realpathSync(join(await installPackage(folder.path), 'migrate'))

function cpuSeconds(facts: Facts): string[] {
  const nodes = Object.values(facts.nodes).map(({ name, address, unit }) => ({ name, address, role: unit.role }))
  const inventory = { cluster: { name: facts.cluster }, nodes, cilium: { version: '1.19.4', podCidr: 'keep' } }
  const cwd = mkdtempSync(join(folder.path, 'cluster-'))
  writeFileSync(join(cwd, 'inventory.yaml'), JSON.stringify(inventory), { mode: 0o600 })
  writeFileSync(join(cwd, 'facts.json'), JSON.stringify(facts), { mode: 0o600 })
  return commands.map((command) => {
    const args = ['--import', printsCpu, program, ...command.split(' '), '-i', 'inventory.yaml']
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd, encoding: 'utf8', maxBuffer: 2 ** 29 })
    if (status !== 0) throw new Error(`${command} has ended with ${status}:\n${stdout.slice(-2_000)}\n${stderr}`)
    return (Number(/^CPU (\d+)/m.exec(stderr)?.[1]) / 1e6).toFixed(1)
  })
}

const columns = [
  ...[4, 100, 1_000].map((count) => [`${count} nodes`, ...cpuSeconds(factsOf(count))]),
  ['4 nodes, 1000 policies', ...cpuSeconds(withPolicies(factsOf(4), 1_000))],
]
const rows = ['s of CPU', ...commands].map((title, at) => [title, ...columns.map((column) => column[at] ?? '')])
console.log(table(rows, 120).join('\n'))
