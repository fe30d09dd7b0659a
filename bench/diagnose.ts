/**
 * The CPU time that diagnose takes on each node while kube-router refuses 1,000 connections a second.
 * Usage, as root: node bench/diagnose.ts LAB. The lab needs a real K3s, with s1 and a1. docs/measurements.md#what-diagnose-costs
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { waitUntil } from '../src/lab/host.ts'
import { find } from '../src/lab/lab.ts'
import { onNode } from '../test/lab/support/lab-access.ts'
import { mustMigrate } from '../test/lab/support/migrate.ts'
import { applyAndWait } from './in-place/workload.ts'
import { shop } from './support/shop.ts'

const lab = find(process.argv[2])
const [watchedS, measuredS] = [100, 60]

const flood = `use Socket; use Fcntl;
sub now { open my $file, '<', '/proc/uptime'; (split ' ', <$file>)[0] }
my ($began, $sent, $to) = (now(), 0, pack_sockaddr_in(9000, inet_aton($ARGV[0])));
while (1) {
  for (my $due = 1000 * (now() - $began); $sent < $due; $sent++) {
    socket my $one, PF_INET, SOCK_STREAM, 0;
    fcntl $one, F_SETFL, O_NONBLOCK;
    connect $one, $to;
  }
  select undef, undef, undef, 0.01;
}`

/** All that comes through SSH runs in the first two, with the process that listens. The probes have a unit of their own. */
const groups = ['system.slice/ssh.service', 'user.slice', 'system.slice/cni-migrate*']
const counters = `cd $(awk '$3 == "cgroup2" { print $2; exit }' /proc/mounts)
cut -d ' ' -f 1 /proc/uptime
for group in ${groups.map((one) => `'${one}'`).join(' ')}; do cat $group/cpu.stat 2>/dev/null | awk '/^usage_usec/ { sum += $2 } END { print sum + 0 }'; done
awk '{ sum += $14 + $15 } END { print sum * 10000 }' $(pgrep -f ' [w]atch-openings$' | sed 's,.*,/proc/&/stat,') </dev/null`
const read = () =>
  Promise.all(lab.nodes.map(async ({ name }) => (await onNode(lab, name, counters)).trim().split('\n').map(Number)))

await applyAndWait(lab, shop)
const web = await onNode(lab, 's1', "k3s kubectl -n shop get pods -l app=web -o 'jsonpath={.items[0].status.podIP}'")
const netns = "$(grep -l nosy /var/lib/cni/results/*-eth0 | xargs grep -oh '/var/run/netns/[a-z0-9-]*' | head -1)"
await onNode(
  lab,
  'a1',
  `cat >/run/flood.pl <<'END'\n${flood}\nEND\nsystemd-run --unit flood --collect nsenter --net=${netns} perl /run/flood.pl ${web}`,
)
try {
  const diagnosing = mustMigrate(lab, 'diagnose', '--duration', `${watchedS}s`)
  await waitUntil({ waitingFor: () => 'the watch to begin', timeoutMs: 600_000, everyMs: 1_000 }, async () =>
    (await onNode(lab, 's1', "pgrep -f ' [w]atch-openings$'; :")) === '' ? undefined : true,
  )
  // The forbidden pairs are tried first.
  await sleep(20_000)
  const before = await read()
  await sleep(measuredS * 1000)
  for (const [at, after] of (await read()).entries()) {
    const [seconds = 0, ssh = 0, users = 0, probes = 0, listener = 0] = after.map(
      (value, index) => value - (before[at]?.[index] ?? 0),
    )
    const share = (microseconds: number) => `${(microseconds / seconds / 1e4).toFixed(2)} %`
    const parts = `listening ${share(listener)}, probes ${share(probes)}, the rest ${share(ssh + users - listener)}`
    console.log(
      `${lab.nodes[at]?.name}: ${share(ssh + users + probes)} of a core in ${Math.round(seconds)} s: ${parts}`,
    )
  }
  console.log(await diagnosing)
} finally {
  await onNode(lab, 'a1', 'systemctl stop flood')
}
