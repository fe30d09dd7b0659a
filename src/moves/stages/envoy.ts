/** Envoy carries nothing until an HTTP policy, an ingress or a gateway uses it. */

import { isEnvoy } from '../../changes/release/start-watch.ts'
import { proxyRemoved } from '../../cluster/chart/node-rules.ts'
import { podGettingReady } from '../../cluster/pods/starting.ts'
import { proxiedPolicies, proxyLostNames, redirectsByNetfilter } from '../../cluster/policies/proxy-users.ts'
import { hasEnvoyPods, hasProxy } from '../../cluster/values/datapath.ts'
import { valuesAtEnd, valuesAtStart } from '../../cluster/values/ends.ts'
import { isOn, taken, type Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import { awaiting } from '../../engine/patience.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { type StepTable, withOptions } from '../../model/steps/declare.ts'
import { about, type Check, firstFew, orFine } from '../../model/steps/finding.ts'
import { minutes } from '../../model/steps/step.ts'
import { changesUnder } from './settings.ts'
import { type StageDefinition, stage } from './stage.ts'

/*
 * Each Envoy gets its configuration from its node's agent, so the stage waits for them after the restart.
 */

/** Not `ingressController`: it creates a LoadBalancer Service, and can take the Ingresses of another controller. */
const paths = ['envoy', 'envoyConfig', 'l7Proxy', 'gatewayAPI']

/** Cilium sends packets to Envoy with these, unless it has `bpf.tproxy`. */
const redirecting = ['NETFILTER_XT_TARGET_TPROXY', 'NETFILTER_XT_MATCH_SOCKET']

/** `values-nodes` has the kernels on which Envoy crashes, and `values-ports` its port. */
function kernelsRedirect(facts: Facts, values: Values, check: Check): Finding[] {
  const found = Object.values(facts.nodes).flatMap(({ name, kernel }) => {
    const here = check.on(name)
    const options = kernel?.config?.options
    const lacking = isOn(values, 'bpf.tproxy') ? [] : redirecting.filter((one) => options && !options[one])
    if (lacking.length === 0) return []
    const lacks = `the kernel lacks ${lacking.map((one) => `CONFIG_${one}`).join(' and ')}`
    const cut = hasProxy(values) && !redirectsByNetfilter(facts) ? proxiedPolicies(facts, [name]) : []
    if (cut.length > 0)
      return here.harms(
        proxyLostNames(cut),
        `${lacks}, so pods lose what these policies allow on layer 7 or by DNS name: ${firstFew(cut)}`,
        'use a kernel that was built with these options',
      )
    return here.warns(
      `${lacks}, so no packet would reach Envoy`,
      'before you use HTTP policies or a gateway, boot a kernel that has them',
    )
  })
  return orFine(found, check, 'no obstacle is known')
}

export const nodesFitEnvoy: Rule = {
  checks: [about('envoy-nodes', 'every node can run Envoy')],
  accepts: {
    'proxy-unreachable:NAMESPACE/NAME':
      'pods lose what this policy of Cilium allows on layer 7 or by DNS name, because no proxy gets their packets',
    'gateway-unreachable:NAMESPACE/SERVICE':
      'that Service of a gateway, which you have added during the run, stops answering',
  },
  about: ['changes-envoy'],
  step: 'stages-fit',
  reads: ['kube', 'kernel'],
  find(now, run, here) {
    // `values-nodes` has judged those of the plan.
    const added = run.made.length > 0 && hasProxy(valuesAtStart(run)) ? proxyRemoved(now, valuesAtEnd(run)) : []
    return [
      ...kernelsRedirect(now, valuesAtEnd(run), here),
      ...added.flatMap(({ path, what, instead, names }) =>
        names ? here.harms(names, `${path} ${what}`, instead) : [],
      ),
    ]
  },
  reason:
    "Without `bpf.tproxy`, Cilium needs netfilter's TPROXY and socket match to send packets to Envoy. A policy on layer 7 or for DNS also loses its proxy with `l7Proxy: false`, with which Cilium rejects the whole policy, and where Tailscale or NetBird has set `net.ipv4.conf.all.src_valid_mark`. Rules on layer 7, ingresses and gateways need Envoy on each node that gets their packets.",
  remedy: 'Boot a kernel that has these options.',
  restsOn: { source: 'Cilium v1.19.6, Documentation/operations/system_requirements.rst' },
  examples: [
    {
      fires: { 'values.envoy.enabled': true, 's1.kernel.config.options.NETFILTER_XT_TARGET_TPROXY': undefined },
      remedy: { 'values.bpf.tproxy': true },
    },
  ],
}

export const envoy: StageDefinition = {
  id: 'envoy',
  plan(context) {
    // That key changes many defaults, and whether Envoy has pods is only one of them.
    if (!changesUnder(context, paths) || changesUnder(context, ['upgradeCompatibility'])) return null
    const values = taken(context.now, context.end, paths)
    const has = hasProxy(values)
    const hasGateways = isOn(values, 'gatewayAPI.enabled')
    const title = hasGateways ? 'Envoy and the Gateway API' : 'Envoy'
    return {
      title: has ? title : 'The L7 proxy is switched off',
      values,
      isTested: !has,
      // Then nothing starts that the stage must wait for.
      canShare: !hasEnvoyPods(values) && !hasGateways,
    }
  },
  effects: ['changes-envoy'],
  notTried: 'migrate was never tested with a running Envoy, and no step sends a request through Envoy',
}

const podsCheck = about('envoy-pods', 'Envoy is ready on every node')

export function envoyEverywhere({ kube }: Facts, values: Values): Finding[] {
  const pods = kube.pods.filter(isEnvoy)
  const isPlaced = ['envoy.nodeSelector', 'envoy.affinity', 'envoy.tolerations'].some((path) => valueAt(values, path))
  const without = kube.nodes.filter(({ name }) => !pods.some(({ node }) => node === name)).map(({ name }) => name)
  const unready = pods
    .filter(({ ready }) => !ready)
    .map(({ name, node, waiting }) =>
      podsCheck
        .on(node ?? undefined)
        .blocks(`${name} is not ready${waiting ? `: ${waiting}` : ''}`, `kubectl -n kube-system describe pod ${name}`),
    )
  // The person's values may keep it off some nodes. `values-nodes` has blocked beforehand if a policy needs it there.
  const absent = podsCheck[isPlaced && pods.length > 0 ? 'warns' : 'blocks'](
    `no pod of Envoy runs on ${firstFew(without)}, so HTTP policies and gateways would drop packets there`,
    'kubectl -n kube-system describe daemonset cilium-envoy',
  )
  return orFine([...unready, ...(without.length > 0 ? [absent] : [])], podsCheck, `${pods.length} pods`)
}

export const envoySteps = {
  'stage-pods': withOptions({ stage }, ({ stage: { values } }) => ({
    kind: 'gate',
    title: 'Envoy is ready on every node',
    why: 'Envoy is ready only when the Cilium agent of its node serves it. This check sends no request through Envoy.',
    reads: ['kube'],
    check: (facts) => awaiting(podGettingReady(facts.kube.pods.filter(isEnvoy)), envoyEverywhere(facts, values)),
    timeoutMs: minutes(5),
    when: () => hasEnvoyPods(values),
  })),
} satisfies StepTable
