/** Something goes wrong in the middle of the switch, of the commit or of a switch back. */
import { describe, expect, test } from 'vitest'
import { KubeError } from '../../src/access/kube/errors.ts'
import { UnreachableError } from '../../src/access/ssh/errors.ts'
import type { Command } from '../../src/access/ssh/node.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { inventoryOf } from './base.ts'
import { inPlace } from './campaign.ts'
import { makeCluster } from './cluster/make.ts'
import { chainOf, tableOf } from './cluster/netfilter.ts'
import { edits } from './edits/edits.ts'
import { networksOf, settle } from './in-place.ts'
import { Site } from './owner/site.ts'
import type { Alter } from './play.ts'
import { newPodFaults } from './sick/new-pods.ts'
import { Simulation } from './simulation.ts'

const scenario = { ...inPlace, servers: 1, agents: 1 }
const beforeSwitch = new Site(new Simulation(makeCluster(scenario, 1)), inventoryOf(scenario))
expect(await beforeSwitch.type('run --until proved')).toBeNull()
const inTrial = beforeSwitch.fork()
expect(await inTrial.type('resume --until trial')).toBeNull()

const allOn = (network: string) => ({ s1: network, a1: network })

const asksFor = (network: string, { argv, stdin }: Pick<Command, 'argv' | 'stdin'>): boolean =>
  argv.includes('propose') && String(stdin).includes(`"network":"${network}"`)

/** These nodes drop the connection that would ask them to switch to this network. */
const missingRequest =
  (network: string, names: string[]): Alter =>
  (context) => {
    const { nodes } = context.world
    const get = (name: string) => ({
      ...nodes.get(name),
      async run(command: Command) {
        if (names.includes(name) && asksFor(network, command))
          throw new UnreachableError(`${name}: connection reset`, { host: name })
        return await nodes.get(name).run(command)
      },
    })
    return { ...context, world: { ...context.world, nodes: { ...nodes, get } } }
  }

describe('the switch', () => {
  test('Cilium drops traffic, and migrate dies while it tests that: the nodes go back to flannel by themselves', async () => {
    const site = beforeSwitch.fork()
    const { simulation } = site
    site.state.cilium.dropsToNodes = true
    site.mistake.context = (context) => {
      const compare = async (families, record) => {
        const compared = await context.world.compare(families, record)
        if (networksOf(simulation).s1 === 'cilium') simulation.onInstant = (process) => process.die()
        return compared
      }
      return { ...context, world: { ...context.world, compare } }
    }
    expect([await site.type('resume'), networksOf(simulation)]).toEqual(['killed', allOn('cilium')])
    await settle(simulation)
    expect(networksOf(simulation)).toEqual(allOn('flannel'))
  })

  test('one request fails while another is still on its way: no node leaves flannel after the switch back', async () => {
    const site = beforeSwitch.fork()
    const { simulation } = site
    // Longer than a switch back takes, and not so long that s1 would refuse the request.
    const delayMs = 2_500
    const send = simulation.sendCommand.bind(simulation)
    simulation.sendCommand = (node, command, reply) =>
      asksFor('cilium', command)
        ? simulation.wakeAfter(delayMs, () => send(node, command, reply))
        : send(node, command, reply)
    site.mistake.context = missingRequest('cilium', ['a1'])
    expect(await site.type('resume')).toContain('All nodes are back on flannel')
    await simulation.idle(delayMs)
    expect(networksOf(simulation)).toEqual(allOn('flannel'))
  })
})

describe('the commit', () => {
  /** The owner says yes to the commit, a moment after this has happened. */
  async function yesAfter(happen: (site: Site) => unknown) {
    const site = inTrial.fork()
    const confirm = async ({ stepId }) => {
      if (stepId === 'commit') happen(site)
      return 'go'
    }
    site.operator = { ...site.operator, confirm }
    const end = await site.exit('resume --until commit')
    return {
      ...end,
      committed: Object.values(site.state.nodes).flatMap((one) => (one.handover.committed ? one.name : [])),
    }
  }

  test('a newer K3s comes onto a disk while the question is open: the trial goes on', async () => {
    const end = await yesAfter((site) => edits['puts a newer K3s on the disk'](site, site.state.nodes.a1))
    expect(end).toEqual({ code: exitCodes.blocked, error: expect.stringContaining('v1.32.1+k3s1'), committed: [] })
  })

  test('a path breaks while the question is open: the trial goes on', async () => {
    const end = await yesAfter(({ state }) => Object.assign(state.cilium, { dropsToNodes: true }))
    expect(end).toEqual({ code: exitCodes.blocked, error: expect.stringContaining('kubelet of'), committed: [] })
  })

  test("it stops between two restarts: no pod's packet passes the rules of a kube-router that has ended", async () => {
    const site = inTrial.fork()
    expect(await site.type('resume --until commit-servers')).toBeNull()
    const passesKubeRouter = (name: string) =>
      chainOf(tableOf(site.state.nodes[name], 'filter'), 'FORWARD').rules.some((rule) =>
        rule.endsWith('-j KUBE-ROUTER-FORWARD'),
      )
    expect(['s1', 'a1'].filter(passesKubeRouter)).toEqual(['a1'])
  })
})

test("a rollback that can't switch the pods back leaves Cilium running, so new pods still start", async () => {
  const site = inTrial.fork()
  site.mistake.context = (given, simulation) => {
    const context = missingRequest('flannel', ['s1', 'a1'])(given, simulation)
    const { kube } = context.world
    // Otherwise the nodes would read it, and switch back by themselves.
    const patch: typeof kube.patch = (kind, name, ...rest) =>
      kind.kind === 'ConfigMap' ? Promise.reject(new KubeError(403, 'denied')) : kube.patch(kind, name, ...rest)
    return { ...context, world: { ...context.world, kube: { ...kube, patch } } }
  }
  expect(await site.type('rollback')).toContain('The pods stay on Cilium, which keeps running')
  await settle(site.simulation)
  expect([networksOf(site.simulation), newPodFaults(site.state, ['s1', 'a1'])]).toEqual([allOn('cilium'), {}])
})
