import { describe, expect, test } from 'vitest'
import { mustRun, script } from '../../../src/access/ssh/run.ts'
import { quote } from '../../../src/base/quote.ts'
import { shellFile } from '../../../src/base/shell-file.ts'
import { purgeOf } from '../../../src/changes/cleanup/purge.ts'
import { firewallsNotBypassed, iptablesFitsCilium } from '../../../src/cluster/cilium/old-iptables.ts'
import { removalScript } from '../../../src/cluster/netfilter/removal.ts'
import { collect } from '../../../src/collect/collect.ts'
import { machine } from '../../collect/machine.ts'
import { oldIptables } from '../../setup/old-iptables.ts'
import { placeProgram } from '../../support/program.ts'
import { someFacts } from '../../support/some-facts.ts'

const aux = '/var/lib/rancher/k3s/data/current/bin/aux'
const ours = (path) => `sh -c ${quote(shellFile(import.meta.url, `../../../src/${path}`))} -`

const ciliumsRules = `*filter
:CILIUM_INPUT - [0:0]
-I INPUT -m comment --comment "cilium-feeder: CILIUM_INPUT" -j CILIUM_INPUT
-A CILIUM_INPUT -m mark --mark 0x200/0xf00 -m comment --comment "cilium: ACCEPT for proxy traffic" -j ACCEPT
COMMIT`

const knock = `python3 -c '
import socket
server = socket.create_server(("127.0.0.1", 9100))
print("closed" if socket.socket().connect_ex(server.getsockname()) else "open")'`

/** A host with the real 1.8.7, whose firewall closes a port. K3s' and Cilium's iptables are this machine's, which is newer. */
function host({ backend = 'nft', isBundledSet = false, isBundledUsed = isBundledSet }, events) {
  const old = (kind, name) =>
    `lib=$(echo ${oldIptables}/root/usr/lib/*-linux-*)
LD_LIBRARY_PATH=$lib XTABLES_LIBDIR=$lib/xtables exec ${oldIptables}/root/usr/sbin/xtables-${kind}-multi ${name} "$@"`
  const programs = ['', '-save', '-restore'].flatMap((verb) => [
    [`iptables${verb}`, old(backend, `iptables${verb}`)],
    ...['nft', 'legacy'].map((kind) => [`iptables-${kind}${verb}`, old(kind, `iptables${verb}`)]),
  ])
  const node = machine('s1', {
    files: { '/etc/rancher/k3s/config.yaml.d/iptables.yaml': `prefer-bundled-bin: ${isBundledSet}\n` },
    programs: {
      ...Object.fromEntries(programs),
      systemctl: `case $1 in list-unit-files) echo k3s.service ;;
show) echo 'ExecStart={ path=/opt/k3s ; argv[]=/opt/k3s server ; ignore_errors=no }'; cat /run/k3s ;; esac`,
    },
    // As in K3s, only a child of the main process has the PATH.
    setup: `mkdir -p ${aux}; ln -s $(command -v xtables-nft-multi) ${aux}/iptables
for name in save restore nft-save nft-restore; do ln -s iptables ${aux}/iptables-$name; done
PATH=/mnt/bin:$PATH; of_k3s=${isBundledUsed ? `${aux}:$PATH` : `$PATH:${aux}`}
mkfifo /run/started
env -i /bin/sh -c 'env PATH="$0" sh -c "echo >/run/started; exec tail -f --pid=$1 /dev/null"; :' "$of_k3s" $$ >/dev/null 2>&1 &
echo MainPID=$! >/run/k3s; read _ </run/started
iptables -A INPUT -p tcp --dport 9100 -j REJECT --reject-with tcp-reset
cilium() { echo '${ciliumsRules}' | xtables-${backend}-multi iptables-restore --noflush; }
round_trip() { iptables-save -t filter >/run/rules; iptables-restore -T filter </run/rules; }
kube_router() ( PATH=$of_k3s; round_trip )
${events}`,
  })
  const run = async (text) =>
    (await mustRun(node, { ...script('test', text, []), mode: 'read', timeoutMs: 60_000 })).stdout.trim()
  async function facts() {
    const all = structuredClone(someFacts())
    const { netfilter } = await collect(node, ['netfilter'], { address: '', clock: { nowMs: Date.now } })
    all.nodes.s1.netfilter = netfilter
    return all
  }
  return { run, facts }
}

const trial = 'kube_router; cilium; kube_router'
const prepared = [
  ['the legacy backend', { backend: 'legacy' }],
  ["K3s' own iptables", { isBundledSet: true }],
]
const blocks = (fix) => [{ level: 'blocks', target: 's1', fix: expect.stringContaining(fix) }]

test.each([
  ['as it comes', {}, 'iptables-legacy'],
  ['with prefer-bundled-bin, but no restart', { isBundledSet: true, isBundledUsed: false }, 'systemctl restart'],
])('%s, the port opens, and pre-flight and verify say so', async (_, kind, fix) => {
  expect(await host(kind, 'cilium').run(knock)).toBe('closed')
  expect(await host(kind, trial).run(knock)).toBe('open')
  expect(iptablesFitsCilium(await host(kind, '').facts())).toMatchObject(blocks(fix))
  expect(firewallsNotBypassed(await host(kind, trial).facts(), 'blocks')).toMatchObject(blocks('migrate resume'))
})

test('verify finds a rule that was damaged before the host was prepared', async () => {
  const { run, facts } = host({ isBundledSet: true }, 'cilium; round_trip; kube_router')
  expect(await run(knock)).toBe('open')
  expect(firewallsNotBypassed(await facts(), 'blocks')).toMatchObject(blocks('delete pod'))
})

test("with K3s' own iptables, the host's prints a rule without its port, and can't delete it", async () => {
  const deletes = 'iptables -D INPUT -p tcp --dport 9100 -j REJECT --reject-with tcp-reset'
  const said = await host({ isBundledSet: true }, 'kube_router').run(`iptables -S INPUT; ${deletes}; ${knock}`)
  expect(said).toMatch(/-A INPUT -p tcp -j REJECT .*\nclosed$/)
})

test.each(prepared)('with %s, the port stays closed, and nothing blocks', async (_, kind) => {
  const { run, facts } = host(kind, trial)
  const now = await facts()
  expect(await run(knock)).toBe('closed')
  expect([...iptablesFitsCilium(now), ...firewallsNotBypassed(now, 'blocks')]).toMatchObject([{ level: 'fine' }])
})

describe.each([...prepared, ['no preparation', {}]])('with %s', (_, kind) => {
  const ruleset = `ip-${kind.backend ?? 'nft'}`
  const listed = `xtables-${kind.backend ?? 'nft'}-multi iptables -S`

  test("a rollback removes Cilium's rules, and the port is closed", async () => {
    const { run, facts } = host(kind, trial)
    const lines = removalScript(purgeOf((await facts()).nodes.s1, 'cilium').rulesets[ruleset])
    const said = await run(
      `printf %s ${quote(lines)} | ${ours('changes/cleanup/restore-rules.sh')} ${ruleset}; ${listed}; ${knock}`,
    )
    expect(said).not.toContain('CILIUM')
    expect(said).toMatch(/closed$/)
  })

  test("a guard restores Cilium's rule with its mark", async () => {
    const said = await host(kind, 'kube_router; cilium').run(`set -e
${placeProgram}
cd /opt; cp $program program
${ours('changes/guard/save.sh')} - '${ruleset} filter'
iptables -F
${ours('changes/guard/restore.sh')}
${listed}; ${knock}`)
    expect(said).toMatch(/-A CILIUM_INPUT -m mark --mark 0x200\/0xf00 .*\nclosed$/)
  })
})

test('with the legacy backend, the check of what a guard needs waits for the xtables lock', async () => {
  const said = await host({ backend: 'legacy' }, '').run(`set -e
${placeProgram}
cd /opt; mkfifo pid
# The nodes' program has a PATH of its own.
mount -t tmpfs none /usr/local/sbin
echo '#!/bin/sh
echo $$ >pid; exec /mnt/bin/iptables-restore "$@"' | install /dev/stdin /usr/local/sbin/iptables-restore
exec 9>/run/xtables.lock; flock 9
$program needs 9>&- &
read pid <pid
waits_for_lock() { ls -l /proc/$pid/fd | grep -q xtables.lock && grep -q sleeping /proc/$pid/status; }
until waits_for_lock || [ ! -e /proc/$pid ]; do :; done
flock -u 9; wait $!; cat unmet`)
  expect(JSON.parse(said).filter((need) => need.includes('iptables'))).toEqual([])
})
