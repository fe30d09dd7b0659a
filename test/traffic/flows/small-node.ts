/** One node in namespaces, whose pods send nothing. The agent's monitor prints what the test gives it. Needs root. */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { agentSocket } from '../../support/program.ts'
import { someNamespaces } from '../probes/some-namespaces.ts'
import { cluster } from './shop.ts'

const setup = `mount -t tmpfs tmpfs /etc/systemd/system
mount -t tmpfs tmpfs /sys/class/net
mkdir -p /var/lib/cni/results /etc/systemd/system/multi-user.target.wants /run/flannel
printf 'FLANNEL_NETWORK=10.42.0.0/16\\nFLANNEL_SUBNET=10.42.0.1/24\\n' >/run/flannel/subnet.env
ip netns add s1; mkfifo /run/monitor
install ${join(import.meta.dirname, '../../moves/in-place/support/systemctl.sh')} /mnt/bin/systemctl
# A pipe without a reader would end the test's writer.
printf '#!/bin/sh\\nexec cat 0<>/run/monitor\\n' >/mnt/bin/cilium-dbg; chmod +x /mnt/bin/cilium-dbg
${agentSocket}
# The first process must reap the services.
exec python3 -c 'import os, signal, sys; signal.signal(signal.SIGCHLD, signal.SIG_IGN); os.write(1, b"ready\\n"); sys.stdin.read()'`

export const eventually = <T>(look: () => T) => expect.poll(look, { interval: 200 })

/** What containerd caches of a pod's network. */
export const cached = (name: string, addresses: string[], netns = name) =>
  JSON.stringify({
    containerId: netns,
    cniArgs: Object.entries({ K8S_POD_NAMESPACE: 'shop', K8S_POD_NAME: name, K8S_POD_UID: 'u' }),
    result: {
      interfaces: [{ sandbox: `/run/netns/${netns}` }],
      ips: addresses.map((address) => ({ address: `${address}/24` })),
    },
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
    const lxc = `lxc${createHash('sha256').update(`${name}:eth0`).digest('hex').slice(0, 12)}`
    await sh(`ip netns add ${name}; ip link add ${lxc} index ${100 + at} type veth peer name eth0 netns ${name}`)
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
    /** Returns when the watcher has these lines of the monitor in its table. */
    async hear(lines: string[]) {
      // They have passed the monitor once that has taken more than its buffers hold. A watcher that ends reads the rest.
      await write('/run/monitor', `${lines.join('\n')}${'\n'.repeat(300_000)}`)
      await sh('systemctl restart cni-migrate-drops.service')
    },
    traces: (name: string) => sh(`find /run /etc/systemd/system /var/lib -name "*${name}*" ! -name "*.log"`),
  }
}

/** As `DropNotify.DumpInfo` of Cilium 1.19.4 prints it with `--numeric`. */
export const denied = (packet: string, reason = 'Policy denied') =>
  `xx drop (${reason}) flow 0xc39c0537 to endpoint 1807, ifindex 2, file bpf_lxc.c:2381, , identity 2->507: ${packet}`
