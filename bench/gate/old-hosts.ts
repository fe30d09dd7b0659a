/** Gives nodes iptables 1.8.7, sees that pre-flight blocks if this K3s would do harm with it, and prepares them as docs/old-iptables.md says. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { exitCodes } from '../../src/base/errors.ts'
import { sparesOtherChains } from '../../src/cluster/k3s/release-table.ts'
import type { Finding } from '../../src/engine/model.ts'
import { type Lab, power } from '../../src/lab/lab.ts'
import type { Operator } from '../../test/lab/support/default-k3s/operator.ts'
import { onNode } from '../../test/lab/support/lab-access.ts'
import { downloadOldIptables, oldIptables } from '../../test/setup/old-iptables.ts'
import type { Preparation } from './result.ts'
import { type LabNode, soonOn, unitOf } from './strikes.ts'

async function reboot(lab: Lab, node: LabNode): Promise<void> {
  await power(lab.name, node.name, 'off')
  await power(lab.name, node.name, 'on')
  await soonOn(lab, node.name, `systemctl is-active ${unitOf(node)} && iptables -S KUBE-ROUTER-INPUT`)
}

/** The reboot removes the rules that the newer program wrote. */
async function downgrade(lab: Lab, node: LabNode): Promise<void> {
  for (const name of readdirSync(oldIptables).filter((one) => one.endsWith('.deb'))) {
    const encoded = readFileSync(join(oldIptables, name), 'base64')
    await onNode(lab, node.name, `base64 -d >/run/${name} <<'END'\n${encoded}\nEND`)
  }
  await onNode(lab, node.name, 'dpkg -i /run/*.deb')
  await reboot(lab, node)
}

const prepare: Record<Preparation, (lab: Lab, node: LabNode) => Promise<unknown>> = {
  async legacy(lab, node) {
    for (const program of ['iptables', 'ip6tables'])
      await onNode(lab, node.name, `update-alternatives --set ${program} /usr/sbin/${program}-legacy`)
    await reboot(lab, node)
  },
  bundled: (lab, node) =>
    onNode(
      lab,
      node.name,
      `mkdir -p /etc/rancher/k3s/config.yaml.d
      echo 'prefer-bundled-bin: true' > /etc/rancher/k3s/config.yaml.d/iptables.yaml
      systemctl restart ${unitOf(node)}`,
    ),
}

/** Each way gets one node, from the last. */
export async function addOldHosts(lab: Lab, operator: Operator, ways: readonly Preparation[]): Promise<void> {
  const hosts = lab.nodes.toReversed().flatMap((node, at) => (ways[at] ? { node, way: ways[at] } : []))
  await downloadOldIptables()
  for (const { node } of hosts) await downgrade(lab, node)
  const { code, stdout, said } = await operator.migrate(['preflight', '--json'])
  const findings: Finding[] = code === exitCodes.blocked ? JSON.parse(stdout).findings : []
  const blocked = findings.filter(({ id, level }) => id === 'iptables-beside-cilium' && level === 'blocks')
  for (const { node, way } of hosts) {
    const [, version = ''] = /^k3s version (\S+)/.exec(await onNode(lab, node.name, 'k3s --version')) ?? []
    if (blocked.some(({ target }) => target === node.name) === sparesOtherChains(version))
      throw new Error(`pre-flight misjudged iptables 1.8.7 with K3s ${version} on ${node.name}:\n${said.slice(-2_000)}`)
    await prepare[way](lab, node)
  }
}
