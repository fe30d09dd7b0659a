/** With default settings, a known harm does not happen, or the run is refused before its first change. */
import { describe, expect, test } from 'vitest'
import { isBlocking } from '../../src/engine/model.ts'
import { admit } from '../../src/run/jobs.ts'
import { homePlan } from '../support/home-plan.ts'
import { someInventory } from '../support/some-facts.ts'

type More = Parameters<typeof homePlan>[2]

/** `run --yes` refuses the plan, and prints just these names. With them in the inventory, nothing blocks. */
async function blocksUntilAccepted(names: string[], values?: object, more: More = {}) {
  const plan = await homePlan(values, [], more)
  expect(plan.findings.filter(isBlocking).flatMap(({ accept, detail }) => accept ?? detail)).toEqual(names)
  await expect(admit(someInventory, plan, undefined, undefined)).rejects.toThrow(JSON.stringify(names[0]))
  const inventory = `${more.inventory ?? ''}accept: ${JSON.stringify(names)}\n`
  const accepted = await homePlan(values, [], { ...more, inventory })
  expect(accepted.findings.filter(isBlocking)).toEqual([])
  // So a run that has stopped can be resumed.
  expect(accepted.inventoryDigest).toBe(plan.inventoryDigest)
  return plan
}

describe('values that turn the policies off', () => {
  test.each([
    { policyAuditMode: true },
    { policyEnforcementMode: 'never' },
    { k8sNetworkPolicy: { enabled: false } },
    { extraConfig: { 'policy-audit-mode': 'true' } },
    { extraArgs: ['--enable-policy=never'] },
  ])('%j', async (values) => {
    await blocksUntilAccepted(['policies-off'], values)
  })

  test('in the inventory', async () => {
    await blocksUntilAccepted(['policies-off'], undefined, { inventory: '  values: { policyAuditMode: true }\n' })
  })

  test('harm no cluster without policies', async () => {
    const plan = await homePlan({ policyAuditMode: true }, [], {
      spoil: ({ kube }) => void kube.policies.splice(0),
    })
    expect(plan.findings.filter(isBlocking)).toEqual([])
  })
})
