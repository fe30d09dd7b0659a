/** A firewall as guides for K3s and Cilium give it: it opens their ports, and nothing for pods. */
import type { Lab } from '../../../src/lab/lab.ts'
import { onNode } from './lab-access.ts'

const accepted = [
  '-m conntrack --ctstate ESTABLISHED,RELATED',
  '-i lo',
  '-p ipv6-icmp',
  '-p tcp -m multiport --dports 22,2379,2380,4240,6443,10250',
  '-p udp -m multiport --dports 8472,8473,51820,51821,51871',
]

/** Call it while no pods start: a rule that changes during a sync of kube-router is lost. */
async function change(lab: Lab, lines: readonly string[]): Promise<void> {
  const input = ['*filter', ...lines, 'COMMIT'].join('\n')
  const programs = lab.isDualStack ? ['iptables', 'ip6tables'] : ['iptables']
  const script = programs.map((program) => `echo '${input}' | ${program}-restore -w --noflush`).join(' && ')
  await Promise.all(lab.nodes.map(({ name }) => onNode(lab, name, script)))
}

const rules = (verb: '-A' | '-D') => accepted.map((match) => `${verb} INPUT ${match} -j ACCEPT`)

/** As on Oracle's images. */
export const rejectOthers = (lab: Lab): Promise<void> =>
  change(lab, [...rules('-A'), '-A INPUT -j REJECT --reject-with icmp-host-prohibited'])

/** Meanwhile every node drops by default, in INPUT and FORWARD. */
export async function behindFirewall<Value>(lab: Lab, work: () => Promise<Value>): Promise<Value> {
  await change(lab, [':INPUT DROP', ':FORWARD DROP', ...rules('-A')])
  try {
    return await work()
  } finally {
    await change(lab, [':INPUT ACCEPT', ':FORWARD ACCEPT', ...rules('-D')])
  }
}
