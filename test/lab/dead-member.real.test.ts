/** Follows the plan's advice, and "etcd has a dead member" in docs/recovery.md. The lab loses s3 for good. */
import { afterAll, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { power } from '../../src/lab/lab.ts'
import { editInventory } from './support/edit-inventory.ts'
import { onNode } from './support/lab-access.ts'
import { commandsUnder } from './support/recovery-page.ts'
import { leaveThreeServers, threeServers } from './support/three-servers.ts'

afterAll(leaveThreeServers)

const commandOf = commandsUnder('etcd has a dead member')
const polling = { interval: 2_000, timeout: 180_000 }

test("a dead member without a Node blocks the plan, and the plan's advice removes it", async () => {
  const { lab, operator } = await threeServers()
  const onServer = (script: string) => onNode(lab, 's1', script)
  const plan = async (code: number) => (await operator.ends(code, ['plan'])).replaceAll(/\s+/g, ' ')

  await power(lab.name, 's3', 'off')
  await expect.poll(() => onServer('k3s kubectl get node s3'), polling).toContain('NotReady')
  // K3s removes the member only with a Node that has this label.
  await onServer('k3s kubectl label node s3 node-role.kubernetes.io/etcd- && k3s kubectl delete node s3')
  await expect.poll(() => onServer('k3s kubectl get pods -A -o wide'), polling).not.toMatch(/ s3 |Pending|Creating/)
  editInventory(operator, (inventory) => {
    inventory.deleteIn(['nodes', inventory.toJS().nodes.findIndex(({ name }) => name === 's3')])
  })

  const blocked = await plan(exitCodes.blocked)
  console.log(blocked)
  const [settings, member] = /MEMBER=(s3-\w+) ADDRESS=[\d.]+\d/.exec(blocked) ?? []
  expect(blocked).toContain(`etcd has a dead member, ${member}`)

  await onServer(commandOf(2))
  await onServer(`${settings}\n${commandOf(3)}`)
  await expect
    .poll(() => onServer(commandOf(4)), polling)
    .toSatisfy((list) => list.includes('s1-') && !list.includes(member))
  await onServer(commandOf(5))
  expect(await plan(0)).toContain('there are only two servers')
})
