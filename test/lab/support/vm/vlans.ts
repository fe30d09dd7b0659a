import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { z } from 'zod'
import type { Lab } from '../../../../src/lab/lab.ts'
import { macOf } from '../../../../src/lab/layout.ts'
import { onNode } from '../lab-access.ts'

/** Cilium takes the first for one of its devices. It would drop the frames of the second, a port of a bridge as for Multus. */
const addresses = { 100: '192.168.100.21', 200: '192.168.200.21' }

const links = [
  'link add link eth0 name eth0.100 up type vlan id 100',
  `address add ${addresses[100]}/24 dev eth0.100`,
  'link add link eth0 name eth0.200 up type vlan id 200',
  'link add br200 up type bridge',
  'link set eth0.200 master br200',
  `address add ${addresses[200]}/24 dev br200`,
]

/** Gives a virtual machine two VLANs on its uplink, also after a reboot. Safe to repeat. */
export async function addVlans(lab: Lab, node: string): Promise<void> {
  const unit = `[Unit]
Before=k3s.service k3s-agent.service
[Service]
Type=oneshot
RemainAfterExit=yes
${links.map((command) => `ExecStart=ip ${command}`).join('\n')}
[Install]
WantedBy=multi-user.target`
  await onNode(lab, node, `cat > /etc/systemd/system/vlans.service <<END\n${unit}\nEND\nsystemctl enable --now vlans`)
}

const pingsSchema = z.record(z.string(), z.array(z.tuple([z.number(), z.boolean()])))

export interface VlanFigures {
  vlan: string
  sent: number
  /** When each ping left that got no answer. */
  lostAt: string[]
}

/** Pings the node on each of its VLANs, from the operator's side, for as long as `work` takes. */
export async function vlansDuring(lab: Lab, node: string, work: () => Promise<unknown>): Promise<VlanFigures[]> {
  const mac = macOf(lab.nodes.find(({ name }) => name === node)?.address ?? '')
  const peer = [
    'python3',
    join(import.meta.dirname, 'vlan-peer.py'),
    mac,
    ...Object.entries(addresses).map((pair) => pair.join('=')),
  ]
  const child = spawn('nsenter', [`--net=/run/netns/${lab.operatorNamespace}`, '--', ...peer], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const printed = text(child.stdout)
  try {
    await work()
  } finally {
    child.stdin.end()
  }
  return Object.entries(pingsSchema.parse(JSON.parse(await printed))).map(([vlan, pings]) => ({
    vlan,
    sent: pings.length,
    lostAt: pings.flatMap(([atMs, isAnswered]) => (isAnswered ? [] : new Date(atMs).toISOString())),
  }))
}
