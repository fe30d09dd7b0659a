import { expect, test } from 'vitest'
import { webhookFindings } from '../../../src/moves/preflight/cilium-webhooks.ts'
import { budgetsAllow, podsStartAgain } from '../../../src/moves/preflight/pod-checks.ts'
import { volumesSafe } from '../../../src/moves/preflight/volume-checks.ts'
import { someFacts } from '../../support/some-facts.ts'

test('Longhorn gives one finding, with advice that can be followed', () => {
  const facts = someFacts()
  const namespace = 'longhorn-system'
  for (const [at, pod] of facts.kube.pods.entries()) {
    const name = `instance-manager-${at}`
    Object.assign(pod, { namespace, name, owner: `InstanceManager/${name}`, restartPolicy: 'Never' })
    facts.obstacles?.disruptionBudgets.push({ namespace, name, allowed: 0, healthy: 1, wanted: 1 })
  }
  facts.obstacles?.volumes.push({ name: 'pv', claim: 'shop/data', kind: 'driver.longhorn.io', accessModes: [] })
  facts.obstacles?.webhooks.push({
    kind: 'ValidatingWebhookConfiguration',
    configuration: 'longhorn',
    name: 'validator',
    resources: ['nodes'],
    service: { namespace, name: 'longhorn-admission-webhook' },
  })
  const webhooks = (one) => webhookFindings(one, true)
  const all = [budgetsAllow, podsStartAgain, webhooks, volumesSafe].flatMap((one) => one(facts))
  expect(all.filter(({ level }) => level !== 'fine')).toMatchObject([
    { detail: expect.stringContaining('shop/data'), fix: expect.stringMatching(/scale .* to 0.*detached/) },
  ])
})
