/** 0.23.3 counted nodes as done or down by its journal. This release rolls back its moves, and finishes its rollbacks. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { power, up } from '../../src/lab/lab.ts'
import { clusterDns, namespace, serving } from '../../src/lab/scenarios/manifests.ts'
import { buildProgramOf, checkOut } from '../support/earlier-release.ts'
import { acceptLostQuorum } from './support/edit-inventory.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { migrate, mustMigrate, planOf } from './support/migrate.ts'
import { everyNodeReady } from './support/nodes-ready.ts'
import { traces } from './support/traces.ts'

const name = 'half-back'
afterAll(() => takeDown(name))

test.each([
  { by: '0.23.3', isEarlier: true },
  { by: 'this release', isEarlier: false },
])('0.23.3 has moved, and a rollback by $by has left a server that was down: it is finished', async ({ isEarlier }) => {
  await takeDown(name)
  const workload = (_nodes, images) => ({
    pods: 3,
    objects: [
      ...clusterDns(images.dns),
      namespace('shop'),
      serving({ namespace: 'shop', name: 'web', replicas: 2 }, images.server),
    ],
  })
  const lab = await up({ name, servers: 3, agents: 1, twin: { summary: 'DNS and two pods', minNodes: 2, workload } })
  const clone = await checkOut('53bba56e')
  await buildProgramOf(clone)
  const earlier = async (command: string, code: number) => {
    const env = { MIGRATE_INVENTORY: lab.inventoryFile }
    const ended = await lab.run([process.execPath, join(clone, 'src/cli/main.js'), command, '--yes'], { env })
    expect(ended.code, `${ended.stdout}\n${ended.stderr}`).toBe(code)
  }
  await earlier('run', exitCodes.done)
  await power(name, 's1', 'off')
  if (isEarlier) await earlier('rollback', exitCodes.stopped)
  else {
    acceptLostQuorum(lab)
    const left = await migrate(lab, ['rollback', '--yes'])
    expect(left.code, `${left.stdout}\n${left.stderr}`).toBe(exitCodes.stopped)
  }
  await power(name, 's1', 'on')

  expect(await mustMigrate(lab, 'rollback', '--yes')).toMatch(/\ns1 +flannel +running +yes +nothing\n/)
  await everyNodeReady(lab, 's2')
  for (const node of lab.nodes) {
    expect(await traces(lab, node.name)).toBe('')
    expect(await onNode(lab, node.name, 'ip -o link')).toContain('flannel.1')
  }
  expect(await mustMigrate(lab, 'status')).toMatch(/rolled back/)
  const page = join(lab.stateDir, 'report.html')
  await mustMigrate(lab, 'report', '-o', page)
  expect(readFileSync(page, 'utf8')).toContain('It was rolled back')
  expect((await planOf(lab)).steps.map(({ stepId }) => stepId)).toContain('switch')
})
