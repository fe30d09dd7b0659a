/** How the gate runs the programs of others against its cluster. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Ended } from '../../src/base/program.ts'
import type { Lab } from '../../src/lab/lab.ts'
import type { Operator } from '../../test/lab/support/default-k3s/operator.ts'
import { addressesOfServers, kubeconfigOf } from '../../test/lab/support/lab-access.ts'
import { helm } from '../../test/setup/tools.ts'

/** A script for a node, which runs a command in the container of Cilium's agent. */
export const inAgent = (command: string): string =>
  `k3s crictl exec "$(k3s crictl ps -q --name '^cilium-agent$' --label io.kubernetes.pod.namespace=kube-system)" ${command}`

/** On the operator's machine, with the cluster's kubeconfig. */
export async function asOwner(lab: Lab, { home }: Operator, argv: [string, ...string[]], stdin = ''): Promise<Ended> {
  const KUBECONFIG = join(home, 'kubeconfig')
  const kubeconfig = (await kubeconfigOf(lab)).replace('127.0.0.1', addressesOfServers(lab)[0] ?? '')
  writeFileSync(KUBECONFIG, kubeconfig, { mode: 0o600 })
  return await lab.run(argv, { stdin, env: { KUBECONFIG } })
}

export async function mustHelm(lab: Lab, operator: Operator, args: string[], stdin?: string): Promise<string> {
  const { code, stdout, stderr } = await asOwner(lab, operator, [helm, ...args, '--namespace=kube-system'], stdin)
  if (code !== 0) throw new Error(`helm ${args[0]} ended with ${code}: ${stderr}`)
  return stdout
}
