/**
 * `npx node bench/scale/plan.ts 100 1000` prints the CPU time of `migrate plan --facts` for so many nodes. The facts are those of
 * examples/home, with copies of its agent and that agent's pods. A copy has no routes to the other copies, so the input is linear.
 * Further arguments after `--` go to Node, such as `--cpu-prof`.
 */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Facts } from '../../src/model/facts/facts.ts'
import { peersOf } from '../../src/traffic/probes/node-paths.ts'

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

function cpuSeconds(count: number, forNode: readonly string[]): number {
  const folder = mkdtempSync(join(tmpdir(), 'plan-'))
  try {
    const facts = factsOf(count)
    const nodes = Object.values(facts.nodes).map(({ name, address, unit }) => ({ name, address, role: unit.role }))
    const inventory = { cluster: { name: facts.cluster }, nodes, cilium: { version: '1.19.4', podCidr: 'keep' } }
    const [inventoryFile, factsFile] = [join(folder, 'inventory.yaml'), join(folder, 'facts.json')]
    writeFileSync(inventoryFile, JSON.stringify(inventory), { mode: 0o600 })
    writeFileSync(factsFile, JSON.stringify(facts), { mode: 0o600 })
    const command = [inClone('src/cli/main.js'), 'plan', '-i', inventoryFile, '--facts', factsFile]
    const { status, stdout, stderr } = spawnSync(process.execPath, [...forNode, '--import', printsCpu, ...command], {
      encoding: 'utf8',
    })
    if (status !== 0) throw new Error(`the plan for ${count} nodes has ended with ${status}:\n${stdout}\n${stderr}`)
    return Number(/^CPU (\d+)/m.exec(stderr)?.[1]) / 1e6
  } finally {
    rmSync(folder, { recursive: true })
  }
}

const args = process.argv.slice(2)
const end = args.includes('--') ? args.indexOf('--') : args.length
for (const count of args.slice(0, end).map(Number))
  process.stdout.write(`${count} nodes: ${cpuSeconds(count, args.slice(end + 1)).toFixed(1)} s of CPU\n`)
