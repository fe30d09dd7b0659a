/** The address that the probe's LoadBalancer Service publishes. */
import { z } from 'zod'
import type { Lab } from '../../src/lab/lab.ts'
import { ask } from './api.ts'
import { sidesOf, space } from './workload.ts'

const serviceSchema = z.object({
  status: z.object({ loadBalancer: z.object({ ingress: z.array(z.object({ ip: z.string() })).default([]) }) }),
})

/** undefined: no server answers. */
export async function publishedAddresses(lab: Lab): Promise<string[] | undefined> {
  const answer = await ask(lab, 'GET', `/api/v1/namespaces/${space}/services/balancer`)
  return answer && serviceSchema.parse(JSON.parse(answer.text)).status.loadBalancer.ingress.map(({ ip }) => ip)
}

/**
 * Where a client goes that follows the Service, as with DNS. It keeps its last address while none is published. Of ServiceLB's
 * addresses it always takes the same, although they come and go while K3s restarts. Pure.
 */
export function addressToTry(
  lab: Pick<Lab, 'nodes'>,
  published: readonly string[],
  last: string | null,
): string | null {
  if (published.length === 0) return last
  return published.find((one) => !lab.nodes.some(({ address }) => address === one)) ?? sidesOf(lab).here.address
}
