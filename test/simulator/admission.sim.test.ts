/** The admission policy that 0.30 to 0.33 have left in a cluster. */
import { expect, test } from 'vitest'
import { inventoryOf } from './base.ts'
import { makeCluster } from './cluster/make.ts'
import { rest, shapeWith } from './owner/deeds.ts'
import { Site } from './owner/site.ts'
import { Simulation } from './simulation.ts'
import { remove } from './spare-node.ts'

const [name, kinds] = ['cni-migrate-corrections', ['ValidatingAdmissionPolicy', 'ValidatingAdmissionPolicyBinding']]
const left = ({ state }: Site) => Object.keys(state.objects).filter((key) => key.startsWith('ValidatingAdmission'))

function withAdmission(given: Site, these = kinds): Site {
  const site = given.fork()
  for (const kind of these)
    site.state.objects[`${kind} /${name}`] = { apiVersion: 'admissionregistration.k8s.io/v1', kind, metadata: { name } }
  return site
}

const cluster = new Simulation(makeCluster(shapeWith(2), 1))
remove(cluster)
const inTrial = new Site(cluster, inventoryOf(shapeWith(1)))
expect(await inTrial.type('run --until trial')).toBeNull()
const moved = inTrial.fork()
expect(await moved.type('resume')).toBeNull()
await rest(moved)

test.each([
  ['resume --until trial-holds', inTrial],
  ['rollback --to before-switch', inTrial],
  ['rollback --to flannel', moved],
  ['run --runbook after-update', moved],
  ['run --runbook your-cilium', moved],
])('%s removes it', async (command, from) => {
  const site = withAdmission(from)
  expect([await site.type(command), left(site)]).toEqual([null, []])
})

test('after-update also removes one that has lost its binding, and a rollback restores nothing', async () => {
  const site = withAdmission(moved, kinds.slice(0, 1))
  expect([await site.type('run --runbook after-update'), left(site)]).toEqual([null, []])
  expect([await site.type('rollback'), left(site)]).toEqual([null, []])
})

test('verify names it, with the command that removes it', async () => {
  const site = withAdmission(moved)
  await site.type('verify')
  expect(site.verified.filter(({ id }) => id === 'corrections-protected')).toMatchObject([
    { level: 'warns', fix: expect.stringContaining(`validatingadmissionpolicy ${name}`) },
  ])
})
