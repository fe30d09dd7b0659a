import { find, type Lab, list } from '../../../src/lab/lab.ts'
import { namespace } from '../../../src/lab/scenarios/manifests.ts'
import { type Operator, operatorOf } from './default-k3s/operator.ts'
import { freshLab, takeDown } from './fresh-lab.ts'

/** REAL_LAB names a lab on flannel that stays afterwards. */
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-servers'

/** Three servers and an agent, without pods, and an operator whose inventory moves them in place. */
export async function threeServers(): Promise<{ lab: Lab; operator: Operator }> {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  const twin = { summary: 'no pods', minNodes: 4, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage'] as const
  const lab = isThere ? find(name) : await freshLab({ name, servers: 3, agents: 1, disabled, twin, say: console.log })
  const operator = await operatorOf(lab)
  if (!operator.hasInventory()) await operator.init({ podCidr: 'keep' })
  return { lab, operator }
}

export async function leaveThreeServers(): Promise<void> {
  if (REAL_LAB === undefined) await takeDown(name)
}
