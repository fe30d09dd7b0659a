/**
 * `npm run demo`: makes a practice cluster, moves it to Cilium, compares it with before, and removes it. On a real K3s the
 * running pods move; on the imitation they restart, and the run is killed half-way. Arguments choose the K3s as for `lab up`.
 * Exits with 0 only if every part succeeded and nothing of the lab is left on this machine. Without root it is simulated.
 */

import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { parseDocument } from 'yaml'
import { z } from 'zod'
import { duration } from '../src/base/duration.ts'
import { exitCodes, FailedError, InputError, MigrateError } from '../src/base/errors.ts'
import { runInTerminal } from '../src/base/program.ts'
import { failureOf, failureText } from '../src/cli/failure.ts'
import { download } from '../src/cli/lab-k3s.ts'
import { application } from '../src/lab/application.ts'
import { canRunNodes } from '../src/lab/host.ts'
import { find, type Lab, list, runFromOperator } from '../src/lab/lab.ts'
import { cgroupOf, labDir } from '../src/lab/layout.ts'
import { childrenOf, processAt } from '../src/lab/processes.ts'
import { defaultCilium } from '../src/lab/state.ts'
import { table } from '../src/report/table.ts'
import { demonstrateSimulated } from './simulator/demo.ts'

const name = 'demo'
/** In the middle of moving the pods: the first node's are done, the second's were just stopped. */
const killedAt = 'task.afterApply:pods:2'
const parts: { title: string; tookMs: number }[] = []
let interrupted = false

const say = (text: string) => process.stdout.write(`${text}\n`)

const interruption = () => new MigrateError('the demonstration was interrupted', 130)

async function part<T>(title: string, work: () => Promise<T>): Promise<T> {
  if (interrupted) throw interruption()
  say(`\n=== ${title}`)
  const since = performance.now()
  try {
    return await work()
  } finally {
    parts.push({ title, tookMs: performance.now() - since })
  }
}

/** Runs what a user would type, with this terminal; an unexpected end is an error. */
async function expectExit(wanted: number, shown: string, running: () => Promise<number>): Promise<void> {
  say(`$ ${shown}`)
  const code = await running()
  if (interrupted) throw interruption()
  if (code !== wanted) throw new FailedError(`"${shown}" ended with ${code}; expected ${wanted}`)
}

/** `migrate ...` on this machine. A child, so that Ctrl-C ends whatever it is in the middle of. */
const here = (...args: string[]) =>
  expectExit(0, `migrate ${args.join(' ')}`, () =>
    runInTerminal([process.execPath, application().commandLine, ...args]),
  )

/** `migrate ...` on the operator's side, as in `migrate lab shell`. */
function onOperatorsSide(lab: Lab, argv: readonly [string, ...string[]], wanted = 0): Promise<void> {
  return expectExit(wanted, argv.join(' '), () => runFromOperator(lab, [...argv, '-i', lab.inventoryFile]))
}

const podList = z.object({
  items: z.array(
    z.object({
      metadata: z.object({ ownerReferences: z.array(z.object({ kind: z.string() })).default([]) }),
      status: z.object({
        phase: z.string(),
        podIP: z.string().optional(),
        containerStatuses: z.array(z.object({ containerID: z.string().optional() })).default([]),
      }),
    }),
  ),
})

async function runningPods(lab: Lab) {
  const { stdout } = await lab.exec(lab.nodes[0]?.name ?? '', ['k3s', 'kubectl', 'get', 'pods', '-A', '-o', 'json'])
  // The pods of Jobs come and go by the clock.
  return podList
    .parse(JSON.parse(stdout))
    .items.filter(({ metadata }) => !metadata.ownerReferences.some(({ kind }) => kind === 'Job'))
    .filter(({ status }) => status.phase === 'Running')
}

/** Counted by looking into every node, past the program that is being shown. */
async function measureCluster(lab: Lab): Promise<[string, number][]> {
  const script = `rules=$(iptables-save); sets=$(ipset list -n)
    count() { printf '%s\\n' "$1" | grep -cE "$2"; }
    count "$(ip -o link)" '^[0-9]+: flannel.1'; count "$(ip -o link)" '^[0-9]+: cilium_vxlan'
    count "$rules" '^-A.*(KUBE-ROUTER|KUBE-POD-FW|KUBE-NWPLCY)'; count "$sets" '^KUBE-'
    count "$rules" '^-A.*FLANNEL-'; true`
  const perNode = await Promise.all(
    lab.nodes.map(async (node) =>
      (await lab.exec(node.name, ['sh', '-c', script])).stdout.trim().split('\n').map(Number),
    ),
  )
  const sum = (index: number) => perNode.reduce((total, counts) => total + (counts[index] ?? Number.NaN), 0)
  const addresses = (await runningPods(lab)).map(({ status }) => status.podIP ?? '')
  const within = (range: string) => addresses.filter((address) => address.startsWith(range)).length
  return [
    ['pods with an address of flannel (10.42.0.0/16)', within('10.42.')],
    ['pods with an address of Cilium (10.52.0.0/16)', within('10.52.')],
    ['flannel.1 links', sum(0)],
    ['cilium_vxlan links', sum(1)],
    ["kube-router's rules", sum(2)],
    ["kube-router's ipsets", sum(3)],
    ["flannel's rules", sum(4)],
  ]
}

async function compare(lab: Lab, before: [string, number][]): Promise<void> {
  await part('before and after', async () => {
    await onOperatorsSide(lab, ['migrate', 'verify'])
    const after = new Map(await measureCluster(lab))
    const rows = before.map(([what, count]) => [what, String(count), String(after.get(what))])
    say(`\n${table([['counted on the nodes themselves', 'before', 'after'], ...rows], 100).join('\n')}`)
  })
  await part('plan again: nothing is left to do', async () => {
    const { code, stdout, stderr } = await lab.run(['migrate', 'plan', '-i', lab.inventoryFile])
    say(`$ migrate plan -i ${lab.inventoryFile}\n${(stdout + stderr).trim()}`)
    if (code !== 0 || !stdout.includes('Nothing to do')) throw new FailedError('a second plan still has changes')
  })
}

/** A container that restarts gets another id. */
const containersOf = async (lab: Lab): Promise<string[]> =>
  (await runningPods(lab)).flatMap(({ status }) =>
    status.containerStatuses.map(({ containerID }) => `${status.podIP} ${containerID}`),
  )

async function demonstrateInPlace(k3s: readonly string[]): Promise<void> {
  await part('a practice cluster with a real K3s: 1 server, 1 agent', () =>
    here('lab', 'up', '--name', name, '--servers', '1', '--agents', '1', ...k3s),
  )
  const lab = find(name)
  const inventory = parseDocument(readFileSync(lab.inventoryFile, 'utf8'))
  inventory.setIn(['cilium', 'podCidr'], 'keep')
  writeFileSync(lab.inventoryFile, String(inventory))
  const planFile = `${lab.stateDir}/demo.plan.json`
  await part('the plan, with cilium.podCidr: keep', () => onOperatorsSide(lab, ['migrate', 'plan', '-o', planFile]))
  const before = (await measureCluster(lab)).filter(([what]) => !what.startsWith('pods'))
  const containers = await containersOf(lab)
  await part('the switch, and the trial', async () => {
    await onOperatorsSide(lab, ['migrate', 'run', '--yes', '--until', 'trial', planFile], exitCodes.stopped)
    await onOperatorsSide(lab, ['migrate', 'verify'])
  })
  await part('the commit', () => onOperatorsSide(lab, ['migrate', 'resume', '--yes']))
  await compare(lab, before)
  const after = new Set(await containersOf(lab))
  say(
    `\n${containers.filter((one) => after.has(one)).length} of ${containers.length} containers still run, with their addresses.`,
  )
}

/** Options of `lab up` for a real K3s. null: the imitation. */
async function realK3s(given: readonly string[]): Promise<readonly string[] | null> {
  if (given.length > 0) return given.includes('standin') ? null : given
  const release = 'v1.34'
  try {
    await download(release, defaultCilium)
    return ['--k3s', release]
  } catch (error) {
    if (!(error instanceof MigrateError)) throw error
    say(`No real K3s: ${error.message}\n`)
    return null
  }
}

async function demonstrate(): Promise<void> {
  await part('a practice cluster: 3 servers, 1 agent', () => here('lab', 'up', '--name', name))
  const lab = find(name)
  const planFile = `${lab.stateDir}/demo.plan.json`
  const factsFile = `${lab.stateDir}/demo.facts.json`
  const before = await part('the plan', async () => {
    await onOperatorsSide(lab, ['migrate', 'plan', '-o', planFile, '--save-facts', factsFile])
    await onOperatorsSide(lab, ['migrate', 'plan', '--facts', factsFile, '--diff', 'flags'])
    return await measureCluster(lab)
  })
  await part('the run, killed while pods move', async () => {
    const killed = ['env', `MIGRATE_FAULT_POINT=${killedAt}`, 'migrate', 'run', '--yes', planFile] as const
    await onOperatorsSide(lab, killed, 128 + 9)
    // The dead could not give the cursor back.
    if (process.stdout.isTTY) process.stdout.write('\x1b[?25h')
    say(`\nKilled with SIGKILL at ${killedAt}, without any cleanup. The journal shows where the run stopped:`)
    await onOperatorsSide(lab, ['migrate', 'status'])
  })
  await part('resume', () => onOperatorsSide(lab, ['migrate', 'resume', '--yes']))
  await compare(lab, before)
}

/** What a lab is made of, as this machine shows it: network namespaces, mounts, processes with their cgroup. */
function traces(): Record<'network namespaces' | 'mounts' | 'processes', string[]> {
  const read = (file: string) => {
    try {
      return readFileSync(file, 'utf8')
    } catch {
      // A process that has just ended.
      return ''
    }
  }
  // Without the dead that nobody has asked for yet.
  const pids = readdirSync('/proc').filter((entry) => processAt(Number(entry)) !== undefined)
  return {
    'network namespaces': existsSync('/run/netns') ? readdirSync('/run/netns') : [],
    mounts: read('/proc/self/mounts').trim().split('\n'),
    processes: pids.map(
      (pid) => `${pid} ${read(`/proc/${pid}/cmdline`).replaceAll('\0', ' ')} ${read(`/proc/${pid}/cgroup`)}`,
    ),
  }
}

/** Of this lab; not of another one, nor of somebody else who works on this machine meanwhile. */
const isOurs = (trace: string) => ours.test(trace)
const ours = new RegExp(`\\blab-${name}-([sa]\\d+|bridge|operator)\\b|${labDir(name)}/|${cgroupOf(name, '')}`)

/** Also after a failure and after Ctrl-C: whatever state the lab is in, `lab down` takes it away. */
async function cleanUp(before: ReturnType<typeof traces>): Promise<void> {
  interrupted = false
  await part('the lab is removed', async () => {
    if (list().some((lab) => lab.name === name)) await here('lab', 'down', '--name', name)
    const after = traces()
    const kinds = ['network namespaces', 'mounts', 'processes'] as const
    const left = kinds.flatMap((kind) => after[kind].filter(isOurs))
    const rows = kinds.map((kind) => {
      const counts = [before[kind], after[kind], after[kind].filter(isOurs)]
      return [kind, ...counts.map(({ length }) => String(length))]
    })
    say(`\n${table([['on this machine', 'before', 'after', 'left by the lab'], ...rows], 100).join('\n')}`)
    if (left.length > 0) throw new FailedError(`of the lab this is left:\n${left.join('\n')}`)
  })
}

async function main(): Promise<void> {
  if (!canRunNodes()) {
    say(`Practice nodes are Linux containers and need root. You are not root on Linux, so the cluster is simulated in memory:
no nodes, no K3s, no Cilium, no SSH. The program is the same, and its clock runs faster.`)
    await demonstrateSimulated(say)
    say(
      '\nDone: planned, migrated, killed, resumed and compared, all simulated. As root on Linux it runs on real nodes.',
    )
    return
  }
  if (list().some((lab) => lab.name === name)) {
    throw new InputError(`a lab "${name}" is on this machine already`, {
      next: `npm run -s migrate -- lab down --name ${name}`,
    })
  }
  say('Missing Debian packages are installed, and named first. These packages and /var/cache/cni-migrate-lab stay.')
  const k3s = await realK3s(process.argv.slice(2))
  say(
    k3s === null
      ? `The demo makes a practice cluster of four containers on this machine and moves it from flannel to Cilium. Half-way it
kills the run, then resumes it. At the end it compares the cluster with before, and removes it.
It takes about four minutes. The first time, building the nodes' file system takes one more.
K3s and Cilium are imitations: standin/README.md`
      : `The demo makes a practice cluster of two containers on this machine and moves its running pods from flannel to Cilium.
It stops in the trial, then commits. At the end it compares the cluster with before, and removes it.`,
  )
  const before = traces()
  try {
    await (k3s === null ? demonstrate() : demonstrateInPlace(k3s))
  } finally {
    await cleanUp(before)
    const total = parts.reduce((sum, { tookMs }) => sum + tookMs, 0)
    const rows = [...parts, { title: 'all', tookMs: total }].map(({ title, tookMs }) => [title, duration(tookMs)])
    say(`\n${table([['part', 'took'], ...rows], 100).join('\n')}`)
  }
  say(`\nDone: ${k3s === null ? 'migrated, killed, resumed' : 'switched, tried, committed'}, verified, removed.`)
}

// Ctrl-C reaches the command in hand as well, which ends as it would by itself; a lone SIGTERM is passed on to it.
process.on('SIGINT', () => {
  interrupted = true
})
process.on('SIGTERM', () => {
  interrupted = true
  for (const { pid } of childrenOf(process.pid)) process.kill(pid, 'SIGTERM')
})

try {
  await main()
} catch (error) {
  process.stderr.write(failureText(failureOf(error)))
  process.exitCode = failureOf(error).exitCode
}
