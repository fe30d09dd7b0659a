import { readFileSync, rmSync } from 'node:fs'
import { machineOf } from '../../../../src/lab/boot.ts'
import { k3sFiles } from '../../../../src/lab/k3s-files.ts'
import type { Lab } from '../../../../src/lab/lab.ts'
import { nodeDir, type PlannedNode } from '../../../../src/lab/layout.ts'
import { createMachine, execIn, powerOff, powerOn } from '../../../../src/lab/node.ts'
import { copyRealK3s, type RealK3s } from '../../../../src/lab/real-k3s.ts'
import { readState } from '../../../../src/lab/state.ts'
import { onNode, serverOf } from '../lab-access.ts'
import { kubectl } from './ways.ts'

/**
 * Joins a new machine as K3s' documentation says. It gets only what it can't download here: the program and the images.
 * @param installer the path of K3s' install.sh. Without it, the machine gets the unit that it would write
 */
export async function joinAgent(lab: Lab, node: PlannedNode, k3s: RealK3s, installer?: string): Promise<void> {
  const state = readState(lab.name)
  if (!state) throw new Error(`there is no lab ${lab.name}`)
  const machine = machineOf(state, node)
  const firstServer = lab.nodes[0]?.address ?? ''
  const token = (await onNode(lab, serverOf(lab), 'cat /var/lib/rancher/k3s/server/node-token')).trim()
  const files =
    installer === undefined
      ? k3sFiles({ node, firstServer, token, datastore: 'sqlite', place: 'execstart', disable: [] })
      : [{ path: '/root/install.sh', content: readFileSync(installer), mode: 0o755 }]
  const install =
    installer === undefined
      ? 'systemctl enable --now k3s-agent'
      : `env INSTALL_K3S_SKIP_DOWNLOAD=true K3S_URL=https://${firstServer}:6443 /root/install.sh`
  await createMachine(machine, [...lab.nodes, node], readFileSync(`${lab.stateDir}/id_ed25519.pub`, 'utf8'), files)
  copyRealK3s(k3s, machine)
  await powerOn(machine)
  const stdin = `rm /usr/sbin/ipset /usr/sbin/conntrack\nexport K3S_TOKEN='${token}'\ntimeout 300 ${install}\n`
  const { code, stdout, stderr } = await execIn(lab.name, node.name, ['sh', '-es'], { stdin })
  if (code !== 0) throw new Error(`K3s was not installed on ${node.name} (exit code ${code}):\n${stdout}${stderr}`)
}

export async function removeAgent(lab: Lab, { name }: PlannedNode): Promise<void> {
  await powerOff(lab.name, name)
  rmSync(nodeDir(lab.name, name), { recursive: true, force: true })
  await kubectl(lab, `delete node ${name} --ignore-not-found`)
  // Kubernetes itself would remove them a minute later.
  await kubectl(lab, `delete pods --all-namespaces --field-selector spec.nodeName=${name} --force`)
}
