import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { shellFile } from '../../../src/base/shell-file.ts'
import { parseMetrics } from '../../../src/evidence/baseline/prometheus.ts'
import { fixture } from '../../cluster/netfilter/fixtures.ts'

const pathOf = (program: string) =>
  spawnSync('sh', ['-c', `PATH=$PATH:/usr/sbin:/sbin command -v ${program}`], { encoding: 'utf8' }).stdout.trim()

const scripts = {
  rules: shellFile(import.meta.url, '../../../src/evidence/watch/measure-rules.sh'),
  connections: shellFile(import.meta.url, '../../../src/evidence/watch/measure-connections.sh'),
}
const folder = mkdtempSync(join(tmpdir(), 'measure-'))
afterAll(() => rmSync(folder, { recursive: true }))

/** The programs of the container's image are busybox's, so they are here too. */
const bin = join(folder, 'bin')
mkdirSync(bin)
for (const program of ['sh', 'awk', 'grep', 'cat', 'mv', 'rm', 'date'])
  symlinkSync(pathOf('busybox'), join(bin, program))

/** Some builds of busybox's shell look for no program where busybox has its own. They call a function first. */
const ownPrograms = ['sleep', 'nc'].map((program) => `${program}() { ${join(bin, program)} "$@"; }\n`).join('')

/** In place of `sleep`, so that no test waits: it keeps the metrics, lets an hour pass and takes the next step. The last ends the script. */
const sleep = `#!/bin/sh
read -r turn <"$T/turn"
cat "$T/cni-migrate-$NAME.prom" >"$T/seen.$turn"
turn=$((turn + 1))
echo "$turn" >"$T/turn"
echo "$((turn * 3600)).00 0.00" >"$T/uptime"
[ -e "$T/step.$turn" ] || kill "$PPID"
[ ! -e "$T/step.$turn" ] || . "$T/step.$turn"
`
writeFileSync(join(bin, 'sleep'), sleep, { mode: 0o755 })

/** Runs a measurement in a new network, as the first process, whose end ends all others. Returns its metrics before the first step and after each, by name and label. */
function measure(name: keyof typeof scripts, prepare: string, steps: readonly string[]): Record<string, number>[] {
  const own = mkdtempSync(join(folder, `${name}-`))
  const at = (file: string) => join(own, file)
  writeFileSync(at('turn'), '0\n')
  writeFileSync(at('uptime'), '0.00 0.00\n')
  writeFileSync(at('resolv.conf'), 'search cluster.local\nnameserver 10.43.0.10\n')
  for (const [index, step] of steps.entries()) writeFileSync(at(`step.${index + 1}`), step)
  const env = {
    PATH: `${bin}:/usr/sbin:/sbin:/usr/bin:/bin`,
    T: own,
    NAME: name,
    SCRIPT:
      ownPrograms +
      scripts[name].replaceAll('/proc/uptime', at('uptime')).replaceAll('/etc/resolv.conf', at('resolv.conf')),
  }
  const main = `${prepare}\nexec sh -c "$SCRIPT" ${name} "$T" /proc "$T/networks"`
  const argv = ['-nmpf', '--kill-child', '--mount-proc', '/bin/sh', '-euc', main]
  const { stderr, error } = spawnSync('unshare', argv, {
    env,
    encoding: 'utf8',
    timeout: 50_000,
    killSignal: 'SIGKILL',
  })
  expect(error).toBeUndefined()
  expect(stderr).toBe('')
  expect(existsSync(at(`cni-migrate-${name}.prom`)), 'the file stays after the end').toBe(false)
  return [0, ...steps.map((_step, index) => index + 1)].map((turn) =>
    Object.fromEntries(
      parseMetrics(readFileSync(at(`seen.${turn}`), 'utf8')).map((metric) => [
        [metric.name.replace('cni_migrate_', ''), ...Object.values(metric.labels)].join(' '),
        metric.value,
      ]),
    ),
  )
}

/** As libcni writes it. The annotation imitates another pod. */
const networkFile = (namespace: string, pod: string, ...addresses: string[]) =>
  JSON.stringify({
    cniArgs: [
      ['K8S_POD_NAMESPACE', namespace],
      ['K8S_POD_NAME', pod],
    ],
    capabilityArgs: {
      'io.kubernetes.cri.pod-annotations': {
        address: '10.42.0.10/24',
        ips: '[["K8S_POD_NAME","x"]] "ips":[{"address":"10.42.0.10',
      },
    },
    result: {
      ips: addresses.map((address) => ({ address, gateway: '10.42.0.1', interface: 2 })),
      routes: [{ dst: '0.0.0.0/0' }],
    },
  })

test("each address of a pod has the pod's name", () => {
  const program = shellFile(import.meta.url, '../../../src/evidence/watch/pod-names.awk')
  const input = `${networkFile('shop', 'web-0', '10.42.0.7/24', 'fd00:42::7/64')}\n{"half\n`
  const { stdout } = spawnSync(join(bin, 'awk'), [program], { input, encoding: 'utf8' })
  expect(stdout).toBe('P 10.42.0.7 shop web-0\nP fd00:42::7 shop web-0\n')
})

test("kube-router's refusals are added up through syncs, and stay when it is gone", () => {
  writeFileSync(join(folder, 'rules'), fixture('kube-router-2.6.3.rules'))
  writeFileSync(join(folder, 'ipsets'), fixture('kube-router-2.6.3.ipset'))
  const prepare = `mount -t sysfs none /sys
ip link set lo up
ip link add pods type veth peer name other
ip link set pods up
ip link set other up
ip addr add 10.42.0.20/32 dev pods
ip route add default dev pods src 10.42.0.20
mkdir "$T/networks"
printf %s '${networkFile('d', 'free', '10.42.0.20/24')}' >"$T/networks/cbr0-1-eth0"
ipset restore <${folder}/ipsets
iptables-nft-restore <${folder}/rules`
  const packets = (count: number) =>
    `bash -c 'for _ in $(seq ${count}); do echo x >/dev/udp/192.0.2.9/9 || :; done' 2>/dev/null`
  const seen = measure('rules', prepare, [
    // No policy selects the pod. With this chain empty, nothing is allowed.
    `iptables-nft -F KUBE-NWPLCY-DEFAULT; ${packets(7)}`,
    // Like a sync: new names, and the whole table written.
    `iptables-nft-save -t filter | sed -E 's/KUBE-(POD-FW|NWPLCY)-([A-Z2-7])([A-Z2-7]{15})/KUBE-\\1-\\3\\2/g' | iptables-nft-restore
${packets(9)}
ip link add veth1234 type veth peer name peer`,
    'iptables-nft -F; iptables-nft -X; ip link delete veth1234',
  ])
  const columns = (metric: string) => seen.map((metrics) => metrics[metric])
  expect(columns('refused_packets_total d/free')).toEqual([0, 7, 16, 16])
  expect(columns('refused_packets_total other')).toEqual([0, 0, 0, 0])
  expect(columns('kube_router_syncs_total')).toEqual([0, 0, 1, 1])
  expect(columns('kube_router_pods')).toEqual([2, 2, 2, 0])
  expect(columns('pods_started_total')).toEqual([0, 0, 1, 1])
  expect(seen.every((metrics) => (metrics['measured_timestamp_seconds rules'] ?? 0) > Date.now() / 1000 - 600)).toBe(
    true,
  )
})

test('the time in which iptables waits for its lock is counted', () => {
  const [before, after] = measure('rules', '', [
    `export XTABLES_LOCKFILE="$T/lock"
flock "$T/lock" tail -f /dev/null &
while flock -n "$T/lock" true; do :; done
iptables-legacy -w -t raw -L >/dev/null &
until grep -q -- '-> FLOCK' /proc/locks; do :; done`,
  ])
  expect(after?.xtables_lock_wait_seconds_total).toBeGreaterThan(before?.xtables_lock_wait_seconds_total ?? 0)
})

test("a pod's iptables that waits in its own network is not counted", () => {
  const [before, after] = measure('rules', '', [
    `export XTABLES_LOCKFILE="$T/lock"
flock "$T/lock" tail -f /dev/null &
while flock -n "$T/lock" true; do :; done
unshare --net iptables-legacy -w -t raw -L >/dev/null &
until grep -q -- '-> FLOCK' /proc/locks; do :; done`,
  ])
  expect([before, after].map((metrics) => metrics?.xtables_lock_wait_seconds_total)).toEqual([0, 0])
})

test('rules that cannot be read are not taken for none', () => {
  const broken = `mkdir "$T/bin"
printf '#!/bin/sh\\nexit 1\\n' >"$T/bin/iptables-nft-save"
chmod +x "$T/bin/iptables-nft-save"
PATH=$T/bin:$PATH`
  const [metrics] = measure('rules', broken, [])
  expect(metrics?.['measured_timestamp_seconds rules']).toBe(0)
  expect(metrics?.kube_router_pods).toBeUndefined()
})

test('connections that fail are counted', () => {
  // The third of each four fails. Only every 30th is written down.
  const nc = `#!/bin/sh
echo "$*" >>"$T/tried"
read -r turn <"$T/turn"
[ $((turn % 4)) != 3 ]`
  writeFileSync(join(bin, 'nc'), nc, { mode: 0o755 })
  const seen = measure('connections', '', Array(62).fill(''))
  const columns = (metric: string) => [0, 40, 62].map((turn) => seen[turn]?.[metric])
  expect(columns('connections_total')).toEqual([0, 30, 60])
  expect(columns('failed_connections_total')).toEqual([0, 7, 15])
})

test('pods are counted by their workload, and hostile names as others', () => {
  const program = shellFile(import.meta.url, '../../../src/evidence/watch/add-refusals.awk')
  const workloads: Record<string, string> = {
    'homeassistant-5d8f7c9b6d-x2x4z': 'n/homeassistant',
    'logs-to-loki-29456789-bc2df': 'n/logs-to-loki',
    'svclb-traefik-a1e30f42-q8wzk': 'n/svclb-traefik',
    'postgres-0': 'n/postgres-0',
    backup: 'n/backup',
    'a"}\\': 'other',
  }
  const refusedOnce = (pod: string, index: number) => `P ::${index} n ${pod}\nR ip-nft ${index} 1 ::${index}`
  const input = ['before', 'now', ...Object.keys(workloads).map(refusedOnce)]
  const countOf = (lines: readonly string[]) => {
    const { stdout } = spawnSync(join(bin, 'awk'), [program], { input: `${lines.join('\n')}\n`, encoding: 'utf8' })
    const refused = parseMetrics(stdout).filter(({ name }) => name === 'cni_migrate_refused_packets_total')
    return Object.fromEntries(refused.map(({ labels, value }) => [labels.workload, value]))
  }
  expect(countOf(input)).toEqual(Object.fromEntries(Object.values(workloads).map((name) => [name, 1])))
  const many = Array.from({ length: 300 }, (_, index) => refusedOnce(`runner-${index}`, index))
  const counted = countOf(['before', 'now', ...many])
  expect(Object.keys(counted)).toHaveLength(201)
  expect(counted.other).toBe(100)
})
