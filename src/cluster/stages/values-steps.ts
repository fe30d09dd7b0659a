import { parseYaml } from '../../base/yaml-text.ts'
import { bind, CLUSTER } from '../../engine/model.ts'
import { hasCanary } from '../../inventory/roles.ts'
import { ciliumAgentsRestarted, ciliumAgentsWayBack } from '../agents/agents-restarted.ts'
import { guardedAgents } from '../agents/guarded-steps.ts'
import { type ReleaseChange, releaseChange, routing, values } from '../agents/release-change.ts'
import { routingOf, withoutRollout } from '../cilium/routing-values.ts'
import { sysctlsWayBack } from '../cleanup/sysctls.ts'
import { ciliumValuesSet } from '../release/values-set.ts'
import { rollbackOnly, type StepTable, withOptions } from '../steps/declare.ts'
import { minutes } from '../steps/step.ts'
import { routingInForce } from '../values/routing-checks.ts'

const onCluster = { kind: 'change', targets: () => [CLUSTER], order: 'serial' } as const

const withoutRestart = ({ release, before, after }: ReleaseChange) => ({
  ...onCluster,
  title: "Change the release's values without restarting its agents",
  operation: bind(ciliumValuesSet, () => ({ ...release, values: withoutRollout(after), back: withoutRollout(before) })),
  timeoutMs: minutes(5),
})

export const valuesSteps = {
  /** It stands before the values change, so a rollback does this after they are restored. */
  'agents-way-back': withOptions({ values }, (given) => {
    const { release, before } = releaseChange(given, given.values)
    return rollbackOnly({
      ...(given.values === 'services'
        ? {
            title: 'restart the agents, which leave Services to kube-proxy again',
            why: 'They read their values only when they start, so the former values must be back first.',
          }
        : {
            title: 'restart the agents in their former mode',
            why: 'They read their mode only when they start, so the former values must be back first.',
          }),
      operation: ciliumAgentsWayBack(release, before),
      targets: () => [CLUSTER],
      order: 'serial',
      timeoutMs: minutes(10),
    })
  }),

  'sysctls-way-back': withOptions({ values }, (given) => {
    const { before, after } = releaseChange(given, given.values)
    return sysctlsWayBack(parseYaml(before) ?? {}, parseYaml(after))
  }),

  'routing-values': withOptions({ values: routing }, (given) => ({
    ...withoutRestart(releaseChange(given, given.values)),
    why: 'If agents restarted one by one, pods on nodes in different modes could not reach each other.',
    risk: 'an agent that restarts by itself before the next step, after a crash or a boot, is alone in the new mode',
  })),

  'services-values': (context) => ({
    ...withoutRestart(releaseChange(context, 'services')),
    why: hasCanary(context.inventory)
      ? 'The agents restart wave by wave, so that trouble shows on the canary.'
      : 'The agent restarts in the next step, under a guard.',
    risk: 'none: an agent that restarts by itself serves Services beside kube-proxy',
  }),

  agents: withOptions({ values: routing }, (given) => {
    const { after } = releaseChange(given, given.values)
    const outdated = given.facts.kube.cilium.agents.map(({ name }) => name)
    return guardedAgents({
      ...onCluster,
      title: 'Restart all agents at once, and wait until every node routes in the new mode',
      why: 'Nodes in different modes exchange no pod packets, so all change together.',
      operation: bind(ciliumAgentsRestarted, () => ({ ...routingOf(after), outdated })),
      risk: 'if an agent does not come back, pods on its node reach no other node',
      timeoutMs: minutes(10),
      outage: { what: 'pods on different nodes', expectedMs: 30_000 },
    })
  }),

  strategy: withOptions({ values }, (given) => {
    const { release, after } = releaseChange(given, given.values)
    return {
      ...onCluster,
      title: "Restore the update strategy of the agents' DaemonSet",
      why: 'Later upgrades of Cilium roll out as before. No agent restarts now, because all are up to date.',
      operation: bind(ciliumValuesSet, () => ({ ...release, values: after, back: withoutRollout(after) })),
      risk: 'none',
      timeoutMs: minutes(5),
    }
  }),

  'routing-in-force': withOptions({ values: routing }, (given) => {
    const { after } = releaseChange(given, given.values)
    return {
      kind: 'gate',
      title: 'Every node routes in the new mode, and the release says so too',
      why: "Read from each node's interfaces and routes.",
      reads: ['kube', 'network'],
      check: (now) => routingInForce(now, routingOf(after), after),
      timeoutMs: minutes(2),
    }
  }),
} satisfies StepTable
