/** The corrections of NetworkPolicies that a run of 0.33 makes, and what becomes of them. */
import { describe, expect, test } from 'vitest'
import { parseAllDocuments, stringify } from 'yaml'
import { runbooks } from '../../runbooks/runbooks.ts'
import { exportedCorrections } from '../../src/cluster/policies/earlier-releases/exported.ts'
import { forEngine } from '../../src/library/for-engine.ts'
import { deployed, rest } from './owner/deeds.ts'
import type { Site } from './owner/site.ts'
import { egressTo, modeOf, policiesOf, siteOnNewCilium, verified, write } from './with-policies.ts'

const anywhere = egressTo('nightly', { cidr: '0.0.0.0/0' })
const labels = { 'app.kubernetes.io/managed-by': 'cni-migrate', 'cni-migrate.io/correction': 'added' }

function stepAdding(stepId: string, apiVersion: string, kind: string, name: string, spec: object) {
  const manifest = stringify({ apiVersion, kind, metadata: { name, namespace: 'shop', labels }, spec })
  return { stepId, tasks: [{ change: { corrections: [{ policy: 'shop/by-address', manifest, replaces: null }] } }] }
}

/** As 0.33 plans them for `anywhere`. */
const steps = [
  stepAdding('policies-corrected', 'networking.k8s.io/v1', 'NetworkPolicy', 'by-address-pods-out', {
    ...anywhere,
    egress: [{ to: [{ namespaceSelector: {} }] }],
  }),
  stepAdding('policies-allow-nodes', 'cilium.io/v2', 'CiliumNetworkPolicy', 'by-address-nodes', {
    endpointSelector: anywhere.podSelector,
    egress: [{ toEntities: ['host', 'remote-node', 'kube-apiserver'] }],
  }),
]
const own = 'NetworkPolicy shop/by-address'
const all = ['CiliumNetworkPolicy shop/by-address-nodes', own, 'NetworkPolicy shop/by-address-pods-out']

/** A run with a plan of 0.33, which has not made its corrections yet. */
async function begun(): Promise<Site> {
  const site = siteOnNewCilium(anywhere)
  const earlier = { toolVersion: '0.33.0', steps }
  site.mistake = {
    choice: (choice, inventory) => ({
      ...choice,
      runbook: forEngine(runbooks[choice.runbook.name], inventory, earlier),
    }),
  }
  const planned = await site.plan()
  Object.assign(site, {
    mistake: {},
    saved: { ...planned, plan: { ...planned.plan, toolVersion: earlier.toolVersion } },
  })
  expect(await site.type('run plan.json --until origin-kept')).toBeNull()
  return site
}

async function typed(given: Site, command: string): Promise<Site> {
  const site = given.fork()
  expect(await site.type(command)).toBeNull()
  await rest(site)
  return site
}

const stopped = await begun()
const inTrial = await typed(stopped, 'resume --until trial')
const moved = await typed(inTrial, 'resume')

describe('a run of 0.33', () => {
  test('goes on with the corrections of its plan, and without policyCIDRMatchMode', () => {
    expect([stopped, inTrial, moved].map(policiesOf)).toEqual([[own], all, all])
    expect([inTrial, moved].map(modeOf)).toEqual([undefined, undefined])
  })

  test('makes no correction of a policy that was tightened since', async () => {
    const site = stopped.fork()
    write(site, 'by-address', egressTo('nightly', { cidr: '203.0.113.0/24' }))
    expect(policiesOf(await typed(site, 'resume --until adopt'))).toEqual([own])
  })

  test('loses them in its rollback', async () => {
    const site = await typed(moved, 'rollback')
    expect([policiesOf(site), site.state.cilium.kinds]).toEqual([[own], []])
  })

  test('loses them in a rollback from another machine too', async () => {
    expect(policiesOf(await typed(Object.assign(inTrial.fork(), { runs: [] }), 'rollback'))).toEqual([own])
  })

  test('keeps them if another machine finishes it, and gets no mode', async () => {
    const site = await typed(Object.assign(inTrial.fork(), { runs: [] }), 'resume')
    expect([policiesOf(site), modeOf(site)]).toEqual([all, undefined])
  })
})

test('export writes them', async () => {
  const { simulation } = moved.fork()
  const file = await simulation.drive(() => simulation.process('alice', ({ kube }) => exportedCorrections(kube)))
  const exported = parseAllDocuments(file).map((one) => one.toJS())
  expect(exported.map(({ kind, metadata }) => `${kind} ${metadata.namespace}/${metadata.name}`)).toEqual([
    all[2],
    all[0],
  ])
})

test('verify names each of them', async () => {
  expect(await verified(moved.fork(), 'corrections-current')).toMatchObject([
    {
      level: 'warns',
      detail: expect.stringMatching(/shop\/by-address-pods-out, CiliumNetworkPolicy shop\/by-address-nodes$/),
      fix: expect.stringContaining('migrate run --runbook after-update'),
    },
  ])
})

describe('after-update', () => {
  const update = 'run --runbook after-update'

  test('gives Cilium the mode and then removes them, and both rollbacks work', async () => {
    const site = await typed(moved, update)
    expect([modeOf(site), policiesOf(site)]).toEqual(['pods nodes', [own]])
    const ids = site.saved.plan.steps.map(({ stepId }) => stepId)
    expect(ids.indexOf('corrections-removed')).toBeGreaterThan(ids.findLastIndex((id) => id.startsWith('ranges')))
    expect(await verified(site, 'corrections-current')).toEqual([])
    expect((await site.plan('after-update')).plan.steps).toEqual([])

    const undone = await typed(site, 'rollback')
    expect([modeOf(undone), policiesOf(undone)]).toEqual([undefined, all])
    const onFlannel = await typed(site, 'rollback --to flannel')
    expect([deployed(onFlannel.state), policiesOf(onFlannel)]).toEqual([null, [own]])
  })

  test('blocks by its name for a policy that the mode would open', async () => {
    const site = moved.fork()
    write(site, 'newer', egressTo('report', { cidr: '10.0.0.0/8' }))
    expect(await site.type(update)).toContain('"policy-opens:shop/newer"')
    expect([modeOf(site), policiesOf(site)]).toEqual([undefined, all])
  })

  test("leaves them where the owner's inventory rules the mode out", async () => {
    const site = moved.fork()
    site.inventory = { ...site.inventory, cilium: { ...site.inventory.cilium, values: { policyCIDRMatchMode: [] } } }
    const updated = await typed(site, update)
    expect([modeOf(updated), policiesOf(updated)]).toEqual([undefined, all])
  })
})
