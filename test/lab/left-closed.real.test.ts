/** 0.29 can't read the rules of kube-router 2.11 and later, so its rollback leaves pods closed. This test needs such a K3s. */
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { applyAndWait } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { buildProgramOf, checkOut } from '../support/earlier-release.ts'
import { operatorOf } from './support/default-k3s/operator.ts'
import { healthy } from './support/failing-workloads.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { traces } from './support/traces.ts'

const name = 'real-left-closed'
afterAll(() => takeDown(name))

test('the next rollback opens the pods that the rollback of 0.29 has left closed', async () => {
  const twin = { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: healthy.slice(0, 1) }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage'] as const
  const lab = await freshLab({ name, servers: 1, agents: 1, disabled, twin })
  await applyAndWait(lab, healthy)
  const kubectl = 'k3s kubectl -n shop'
  const reach = async (client: string) =>
    await onNode(lab, 's1', `${kubectl} exec deploy/${client} -- nc -w 3 web 80 -e true && echo open || echo closed`)

  const clone = await checkOut('1e2cb1ec')
  await buildProgramOf(clone)
  const earlier = await operatorOf(lab, join(clone, 'src/cli/main.js'))
  await earlier.init({ podCidr: 'keep' })
  await earlier.ends(exitCodes.stopped, ['run', '--until', 'trial', '--yes'])
  await onNode(lab, 's1', `${kubectl} delete pod -l app=web --grace-period=1 && ${kubectl} rollout status deploy/web`)
  expect(await earlier.ends(exitCodes.stopped, ['rollback', '--yes'])).toContain('shop/web')
  expect(await reach('client')).toBe('closed\n')

  const operator = await operatorOf(lab)
  const { said: standing } = await operator.migrate(['status'])
  console.log(standing)
  expect(standing.replaceAll(/\s+/g, ' ')).toMatch(/New connections of shop\/web-\S+ are dropped on s1/)
  console.log(await operator.must('rollback', '--yes'))
  expect([await reach('client'), await reach('nosy')]).toEqual(['open\n', 'closed\n'])
  for (const node of lab.nodes) expect(await traces(lab, node.name), node.name).toBe('')
})
