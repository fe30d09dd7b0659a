/** What Cilium's agents say of themselves and of their pods. */
import { z } from 'zod'
import { waitUntil } from '../../../src/lab/host.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { onNode } from '../../../test/lab/support/lab-access.ts'
import type { Pod } from '../../in-place/api.ts'
import { inAgent } from '../clients.ts'

export async function agentProblems(lab: Lab, version: string): Promise<string[]> {
  const wanted = [new RegExp(`^Cilium: +Ok +${version.replaceAll('.', '\\.')} `, 'm'), /^KubeProxyReplacement: +False/m]
  const found = lab.nodes.map(async ({ name }) => {
    const status = await onNode(lab, name, inAgent('cilium-dbg status'))
    const hasKubeProxy = (await onNode(lab, name, 'iptables-save -t nat')).includes('KUBE-SERVICES')
    return [
      ...wanted.filter((line) => !line.test(status)).map(({ source }) => `the agent on ${name} lacks ${source}`),
      ...(hasKubeProxy ? [] : [`${name} lacks kube-proxy`]),
    ]
  })
  return (await Promise.all(found)).flat()
}

const networking = z.object({ addressing: z.array(z.object({ ipv4: z.string().optional() })).default([]) })
const endpointsSchema = z.array(
  z.object({ status: z.object({ state: z.string(), networking: networking.optional() }) }),
)

/** An agent is ready before it has given each pod its new programs. Until then, the old ones carry the traffic. */
export async function endpointsRestored(lab: Lab, pods: readonly Pod[]): Promise<void> {
  for (const { name } of lab.nodes) {
    let late = pods.filter(({ node }) => node === name)
    const waitingFor = () => `the agent on ${name} to restore ${late.map((pod) => pod.name).join(', ')}`
    await waitUntil({ waitingFor, timeoutMs: 180_000, everyMs: 2_000 }, async () => {
      const { code, stdout } = await lab.exec(name, ['sh', '-c', inAgent('cilium-dbg endpoint list -o json')])
      const ready = (code === 0 ? endpointsSchema.parse(JSON.parse(stdout)) : [])
        .flatMap(({ status }) => (status.state === 'ready' && status.networking?.addressing) || [])
        .map(({ ipv4 }) => ipv4)
      late = late.filter(({ address }) => !ready.includes(address))
      return late.length === 0 ? true : undefined
    })
  }
}
