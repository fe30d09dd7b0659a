/**
 * Measures the CPU time for watching kube-router's REJECT counters on a node with 20,000 rules (docs/measurements.md):
 * our sampler, and `iptables-save -c | egrep | awk` once a second. Runs in its own network namespace, with both
 * backends of iptables. Run it as root: npx node bench/reject-sampler.ts. It exits with 1 when the sampler uses more than 2 % of a
 * core.
 */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { sampleRejects } from '../src/evidence/baseline/reject-sampler.ts'
import { table } from '../src/report/table.ts'
import { systemClock } from '../src/run/connections.ts'
import { filterTable, setsOfTable } from './support/kube-router-rules.ts'
import { nodeIn, openNamespace, within } from './support/namespace.ts'

/** The limit for src/evidence/baseline/sample-rejects.sh, as a part of one core. */
const mostCpuShare = 0.02

const secondsEach = 60

/** The share of one core that the child processes of `work` used. */
async function measured(work: () => Promise<number>): Promise<{ share: number; samples: number }> {
  const before = childrenCpuMs()
  const startedMs = performance.now()
  const samples = await work()
  return { share: (childrenCpuMs() - before) / (performance.now() - startedMs), samples }
}

/**
 * CPU time of all ended child processes: cutime and cstime in /proc/self/stat, which count hundredths of a second
 * (proc(5)).
 */
function childrenCpuMs(): number {
  const fields =
    within([], ['cat', `/proc/${process.pid}/stat`])
      .split(') ')[1]
      ?.split(' ') ?? []
  return (Number(fields[13]) + Number(fields[14])) * 10
}

const plain = (backend: string): string => `end=$((SECONDS + ${secondsEach})); samples=0
while [ $SECONDS -lt $end ]; do
  iptables-${backend}-save -c | grep -E 'KUBE-POD-FW|homeassistant|REJECT' | awk '/REJECT/ { sum += substr($1, 2) } END { print sum }' >/dev/null
  samples=$((samples + 1))
  sleep 1
done
echo $samples`

const percent = (share: number): string => `${(share * 100).toFixed(2)} %`
const rows: string[][] = []
let isTooExpensive = false
for (const backend of ['nft', 'legacy']) {
  const namespace = await openNamespace()
  try {
    within(namespace.argv, ['ipset', 'restore'], setsOfTable)
    within(namespace.argv, [`iptables-${backend}-restore`], filterTable(20_000, { policies: 1_000, pods: 100 }))
    const rules = within(namespace.argv, [`iptables-${backend}-save`, '-t', 'filter']).match(/^-A /gm)?.length ?? 0
    process.stderr.write(`${backend}: ${rules} rules, ${secondsEach} s each\n`)
    const plainLoop = await measured(async () => {
      const [program = '', ...args] = [...namespace.argv, 'bash', '-c', plain(backend)]
      return Number((await promisify(execFile)(program, args)).stdout)
    })
    let ownShare = 0
    const sampler = await measured(async () => {
      const found = await sampleRejects(nodeIn(namespace.argv), { clock: systemClock, durationMs: secondsEach * 1000 })
      if (found.problem !== null) throw new Error(found.problem)
      ownShare = found.cpuShare
      return found.samplesMs.length
    })
    isTooExpensive ||= sampler.share > mostCpuShare
    rows.push([
      backend,
      String(rules),
      'iptables-save | egrep | awk, 1 Hz',
      percent(plainLoop.share),
      '',
      String(plainLoop.samples),
    ])
    rows.push(['', '', 'the sampler', percent(sampler.share), percent(ownShare), String(sampler.samples)])
  } finally {
    namespace.close()
  }
}
const head = ['backend', 'rules', '', 'share of a core', 'measured by itself', 'samples in a minute']
process.stdout.write(`${table([head, ...rows], 120).join('\n')}\n`)
process.exitCode = isTooExpensive ? 1 : 0
