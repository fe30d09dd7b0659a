/** One node in namespaces, whose pods send nothing. The agent's monitor prints what the test gives it. Needs root. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { containerFunctions } from '../../support/containers.ts'
import { someNamespaces } from '../probes/some-namespaces.ts'
import { cluster } from './shop.ts'

/** As Cilium's, it goes on after a write that fails, and prints no more. A pipe without a reader would end the test's writer. */
const monitor = `#!/bin/sh
trap '' XFSZ
exec 0<>/run/monitor
cat
exec cat >/dev/null`

const setup = `${containerFunctions}
for folder in /var/lib /etc/systemd/system /usr/local/sbin; do mount -t tmpfs tmpfs $folder; done
mount -t tmpfs tmpfs /sys/class/net
mkdir -p /var/lib/cni/results /etc/systemd/system/multi-user.target.wants /run/flannel
printf 'FLANNEL_NETWORK=10.42.0.0/16\\nFLANNEL_SUBNET=10.42.0.1/24\\n' >/run/flannel/subnet.env
ip netns add s1; mkfifo /run/monitor
cp ${join(import.meta.dirname, '../in-place/support/systemctl.sh')} /mnt/bin/systemctl
cat >/usr/local/sbin/cilium-dbg <<'END'
${monitor}
END
chmod +x /mnt/bin/systemctl /usr/local/sbin/cilium-dbg
sleep 600 >/dev/null & container abc kube-system cilium-agent $!
# The first process must reap the services.
exec python3 -c 'import os, signal, sys; signal.signal(signal.SIGCHLD, signal.SIG_IGN); os.write(1, b"ready\\n"); sys.stdin.read()'`

export const eventually = <T>(look: () => T) => expect.poll(look, { timeout: 40_000, interval: 200 })

/** What containerd caches of a pod's network. */
export const cached = (name: string, addresses: string[], netns = name) =>
  JSON.stringify({
    containerId: netns,
    cniArgs: Object.entries({ K8S_POD_NAMESPACE: 'shop', K8S_POD_NAME: name, K8S_POD_UID: 'u' }),
    result: { sandbox: `/run/netns/${netns}`, ips: addresses.map((address) => ({ address: `${address}/24` })) },
  })

/** The node s1 of the shop, with its pods. Their interfaces have the indexes 100, 101, … */
export async function smallNode(facts = cluster()) {
  const { nodes, sh: inNetns } = await someNamespaces(['s1'], setup)
  const sh = (text: string) => inNetns('s1', text)
  async function must(argv: string[], stdin = '') {
    const ended = await nodes.get('s1').run({ argv, stdin })
    expect(ended).toMatchObject({ code: 0 })
    return ended.stdout
  }
  const write = (file: string, text: string) => must(['sh', '-c', 'cat >"$0"', file], text)
  for (const [at, { name, ip }] of facts.kube.pods.filter(({ node }) => node === 's1').entries()) {
    await sh(`ip netns add ${name}; ip link add lxc${at} index ${100 + at} type veth peer name eth0 netns ${name}`)
    await write(`/var/lib/cni/results/cbr0-${name}-eth0`, cached(name, [ip]))
  }
  return {
    facts,
    sh,
    write,
    access: { nodes, kube: { list: async () => [] }, clock: { nowMs: Date.now } },
    /** Runs a program of 0.11.3. */
    earlier(name: 'recorder' | 'watcher', words: string[], stdin = '') {
      const program = readFileSync(join(import.meta.dirname, '../../fixtures/stored/on-nodes-0.11.3', name), 'utf8')
      return must(['bash', '-c', program.trimEnd(), 'flows', ...words], stdin)
    },
    /** Lets the watcher read these lines of the monitor now, not in ten seconds. */
    async hear(lines: string[]) {
      await sh('systemctl stop cni-migrate-drops.service')
      await write('/run/cni-migrate-drops/events', `${lines.join('\n')}\n`)
      await sh('systemctl restart cni-migrate-drops.service')
      await eventually(() => sh('cd /run/cni-migrate-drops; test -s events -o -e table.new || echo read')).toBe(
        'read\n',
      )
    },
    traces: (name: string) => sh(`find /run /etc/systemd/system /var/lib -name "*${name}*" ! -name "*.log"`),
  }
}

/** As `DropNotify.DumpInfo` of Cilium 1.19.4 prints it with `--numeric`. */
export const denied = (packet: string, reason = 'Policy denied') =>
  `xx drop (${reason}) flow 0xc39c0537 to endpoint 1807, ifindex 2, file bpf_lxc.c:2381, , identity 2->507: ${packet}`
