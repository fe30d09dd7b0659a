/** Whether the stages lead to the person's values on this cluster. Pure. */

import ipaddr from 'ipaddr.js'
import { leasesStayRenewed } from '../../changes/load-balancer/leases.ts'
import { releaseChangeable } from '../../changes/release/checks.ts'
import { releaseOf } from '../../changes/release/release-change.ts'
import { agentsEverywhere } from '../../cluster/cilium/agent-checks.ts'
import { ciliumPodRange, k3sPodRange } from '../../cluster/cilium/kept-range.ts'
import { kernelHasBtf } from '../../cluster/cilium/kernel-checks.ts'
import { rehearseFirst } from '../../cluster/cilium/releases.ts'
import { isMigrated } from '../../cluster/cilium/standing.ts'
import { setUpOf } from '../../cluster/cilium/tested.ts'
import { firewallKept, firewallKeptAfterMove } from '../../cluster/firewall/checks.ts'
import { ciliumDatapath } from '../../cluster/firewall/datapath.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { localApi } from '../../cluster/k3s/checks.ts'
import { kubeProxyRuns } from '../../cluster/k3s/service-flags.ts'
import { virtualAddressMoves } from '../../cluster/k3s/virtual-address.ts'
import { clientsKeptInTunnel, nodePortsSame } from '../../cluster/policies/node-ports.ts'
import { btfNeededFor } from '../../cluster/values/btf.ts'
import { usesWireguard } from '../../cluster/values/chart/agent-flags.ts'
import { devicesFit } from '../../cluster/values/device-checks.ts'
import { isNative, ownValues, valuesAtEnd, valuesAtStart } from '../../cluster/values/ends.ts'
import { changesRead } from '../../cluster/values/ignored-keys.ts'
import { encryptionKept } from '../../cluster/values/like-flannel.ts'
import { runningPodsFitTunnel } from '../../cluster/values/mtu-checks.ts'
import { nodesSparedAtEnd } from '../../cluster/values/node-addresses.ts'
import { ciliumNodePorts } from '../../cluster/values/node-ports.ts'
import { isOn, isSameValue, type Values } from '../../cluster/values/paths.ts'
import { podsInRange } from '../../cluster/values/pod-range-checks.ts'
import { policiesStayOn } from '../../cluster/values/policies-off.ts'
import { trafficNotCut } from '../../cluster/values/traffic-cut.ts'
import { inForce } from '../../cluster/values/usual-defaults.ts'
import { alwaysDangerous, dangersIn, valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import { isLoopback } from '../../inventory/schema.ts'
import { placeOf } from '../../inventory/values-file/wanted.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, firstFew, newSince, orFine } from '../../model/steps/finding.ts'
import { pathsOfValues } from '../../traffic/probes/node-paths.ts'
import { hostPorts } from '../preflight/host-ports.ts'
import { limitsThatBegin } from '../preflight/kube-proxy-limits.ts'
import { oneSegment, portsOpen, tunnelOpenInWireguard } from '../preflight/network-checks.ts'
import { runAtEnd, runAtStart } from './as-run.ts'
import { balancersGetPorts } from './chart-balancers.ts'
import { chartConfigFits } from './chart-config-checks.ts'
import { configEditsKept } from './config-edits.ts'
import { ownersValuesKept, versionKept } from './installed-values.ts'
import { tunnelCanEnd } from './native-routing.ts'
import { beyondSettings, connectionsKept } from './settings.ts'
import { routesDirectly, type Stage, servesServices } from './stage.ts'
import { stageOrder, stagesOf } from './stages.ts'
import { valueSets } from './value-sets.ts'

/** `values.yaml:12`, or the inventory if the key is there. */
export function whereIs({ inventory: { cilium } }: PlanningContext, path: string): string {
  const isInFile = cilium.wanted !== undefined && valueAt(cilium.values, path) === undefined
  return isInFile && cilium.wanted ? placeOf(cilium.wanted, path) : 'cilium.values in the inventory'
}

/** Up to 1.18, Cilium can serve them beside kube-proxy. */
const servesHostPorts = (values: Values): boolean =>
  ['kubeProxyReplacement', 'hostPort.enabled'].some((path) => isOn(values, path)) ||
  valueAt(values, 'cni.chainingMode') === 'portmap'

const hasHostPort = ({ hostNetwork, hostPorts }: Facts['kube']['pods'][number]): boolean =>
  !hostNetwork && hostPorts.length > 0

/** What a cluster with running pods can't change, and what no stage may switch on. */
export function valuesReachable(context: PlanningContext): Finding[] {
  const check = about('values-reachable', 'your values can be applied to a running cluster')
  const { inventory, facts } = context
  const [own, start, end] = [ownValues(context), runAtStart(context), runAtEnd(context)]
  const blocks = (path: string, why: string, fix: string) => [
    check.blocks(`${whereIs(context, path)}: ${path} is ${JSON.stringify(inForce(end, path))}. ${why}`, fix),
  ]
  const changes = (path: string) => !isSameValue(inForce(start, path), inForce(end, path))
  const write = (path: string) => `write ${path}: ${JSON.stringify(inForce(start, path))} there`
  const orMove = (podCidr: string) =>
    isMigrated(facts) ? '' : `. Or set cilium.podCidr in the inventory to ${podCidr}`

  const [list, mask] = ['ipam.operator.clusterPoolIPv4PodCIDRList', 'ipam.operator.clusterPoolIPv4MaskSize']
  const range = ciliumPodRange(facts, inventory.cilium.move)
  const pools = [valueAt(end, list) ?? range].flat()
  const usesPool = inForce(start, 'ipam.mode') === 'cluster-pool'
  const addresses = () => {
    // Only a range that the file's own pool agrees with: the next plan would advise against any other.
    const [pool] = [valueAt(own, list) ?? 'a free range'].flat()
    const restarting = pool === k3sPodRange(facts) ? '' : orMove(`${pool}, which restarts every pod`)
    const instead = inventory.cilium.move.kind === 'in-place' ? restarting : orMove('keep')
    if (changes('ipam.mode'))
      return blocks(
        'ipam.mode',
        'Running pods keep their addresses only if that value stays the same',
        write('ipam.mode') + instead,
      )
    if (!pools.includes(range))
      return blocks(
        list,
        `The pods have addresses of ${range}`,
        `write [${range}] there${orMove(pools.includes(k3sPodRange(facts)) ? 'keep, and write ipam.mode: kubernetes' : `${pools[0]}, which restarts every pod`)}`,
      )
    return usesPool && changes(mask) ? blocks(mask, 'Each node has its part of the pod range already', write(mask)) : []
  }

  const port = Number(start.tunnelPort ?? 8472)
  const hasVxlan = (values: typeof start) => !isNative(values) && inForce(values, 'tunnelProtocol') === 'vxlan'
  return orFine(
    [
      ...addresses(),
      ...(changes('bpf.datapathMode')
        ? blocks('bpf.datapathMode', 'Running pods keep the kind of interface that they have', 'remove the line')
        : []),
      ...(isOn(start, 'ipv6.enabled') && !isOn(end, 'ipv6.enabled')
        ? blocks('ipv6.enabled', 'The pods have IPv6 addresses', 'remove the line')
        : []),
      ...(isNative(end) &&
      isOn(start, 'autoDirectNodeRoutes') &&
      backendOf(facts) === 'host-gw' &&
      changes('autoDirectNodeRoutes') &&
      ![start, end].every((values) => isOn(values, 'bgpControlPlane.enabled'))
        ? blocks('autoDirectNodeRoutes', 'No node would have routes to the pods of the others', 'write true there')
        : []),
      ...['cluster.name', 'cluster.id'].flatMap((path) =>
        changes(path)
          ? blocks(
              path,
              'A change of this value gives every pod another identity, and policies drop its packets meanwhile',
              write(path),
            )
          : [],
      ),
      ...(!isOn(end, 'kubeProxyReplacement') && (isOn(own, 'kubeProxyReplacement') || !kubeProxyRuns(facts))
        ? blocks(
            'kubeProxyReplacement',
            'K3s runs without kube-proxy, so nothing would serve Services',
            'write true there',
          )
        : []),
      ...(servesHostPorts(start) && !servesHostPorts(end) && facts.kube.pods.some(hasHostPort)
        ? blocks(
            'cni.chainingMode',
            'Beside kube-proxy, only portmap serves host ports and ServiceLB',
            'write portmap there',
          )
        : []),
      ...(hasVxlan(start) && hasVxlan(end) && Number(end.tunnelPort || 8472) !== port
        ? blocks(
            'tunnelPort',
            `The tunnel runs on port ${port}, and nodes with different ports don't reach each other`,
            'remove the line',
          )
        : []),
      ...(hasVxlan(start) && port !== inventory.cilium.tunnelPort
        ? [check.blocks(`Cilium's tunnel runs on port ${port}`, `set cilium.tunnelPort in the inventory to ${port}`)]
        : []),
      ...dangersIn(own, alwaysDangerous, check, (path) => `remove ${path} from ${whereIs(context, path)}`),
    ],
    check,
    'yes',
  )
}

/** Whether every node reaches the API at the address that Cilium has at the end. */
function apiAtEnd(context: PlanningContext, now: Facts): Finding[] {
  const { inventory } = context
  const { k8sServiceHost, k8sServicePort } = runAtEnd(context)
  if (typeof k8sServiceHost !== 'string' || k8sServiceHost === '') return []
  const values = { k8sServiceHost, k8sServicePort: Number(k8sServicePort) }
  const fix = `in ${whereIs(context, 'k8sServiceHost')}, write k8sServiceHost: 127.0.0.1 and k8sServicePort: 6444`
  if (!k8sServicePort)
    return [
      about('api-without-kube-proxy', "Cilium's agents find the API without kube-proxy").blocks(
        'k8sServicePort is missing',
        fix,
      ),
    ]
  // No node tries a name. `cold-start` judges it.
  if (k8sServiceHost !== 'auto' && !isLoopback(k8sServiceHost) && !ipaddr.isValid(k8sServiceHost)) return []
  return localApi(now, { ...inventory, cilium: { ...inventory.cilium, values } }).map((finding) => {
    if (finding.level === 'unknown') return { ...finding, fix: `${finding.fix}. Or, ${fix}` }
    return finding.level === 'blocks' ? { ...finding, fix } : finding
  })
}

/** Every key that is more than a setting. None is left out: of a long list, those with a common top stand as one. */
function keysChanged(context: PlanningContext, stage: Stage, next: Stage | undefined): string {
  // The values of a stage also have the changes of those that share its restart.
  const [before, values] = [stage.before, next?.sharesWith ? next.before : stage.values]
  const weighty = beyondSettings(context, before, values)
  const paths = weighty.length > 0 ? weighty : changesRead(context, before, values)
  const groups = Map.groupBy(paths, (path) => path.split('.', 1)[0])
  const named = [...groups].flatMap(([top, those]) => (paths.length > 12 && those.length > 3 ? `${top}.*` : those))
  return named.join(', ') || 'no value'
}

/** One warning for each stage in an unusual form, and one for all others with which no gate has passed here. */
function stagesTested(context: PlanningContext, stages: readonly Stage[]): Finding[] {
  const { version } = releaseOf(context)
  const check = about('stages-proved', 'every stage is tested on a real cluster')
  // The plan of a run that has begun does not say why a stage is not tested.
  const { begun: _, ...asPlanned } = context
  const planned = stagesOf(asPlanned)
  const lackingReleaseTest = planned.flatMap(({ id, lacksReleaseTest }) => (lacksReleaseTest ? [id] : []))
  const isUsual = ({ id, isTested }: Stage) => isTested || lackingReleaseTest.includes(id)
  const found = stages.flatMap((stage) => {
    const { id, sharesWith } = stage
    if (isUsual(stage)) return []
    const earlier = stages[stages.findIndex((one) => one.id === (sharesWith ?? id)) - 1]?.id
    const at = planned.findIndex((one) => one.id === id)
    const keys = keysChanged(context, planned[at] ?? stage, at < 0 ? undefined : planned[at + 1])
    const { notTried } = stageOrder.find((one) => one.id === id) ?? {}
    return check.untried(
      `the stage ${id}, which changes ${keys}, is not tested${notTried ? `: ${notTried}` : ''}. During that change of values, a timer on each node restores its network if the node is cut off, and the run checks the traffic afterwards`,
      `afterwards, test what the changed values switch on. To undo the stage: migrate rollback${earlier === undefined ? '' : ` --to ${earlier}`}`,
    )
  })
  const seen = stages.filter(isUsual).map(({ id }) => id)
  const notHere = seen.filter((id) => lackingReleaseTest.includes(id))
  if (notHere.length > 0)
    found.push(
      check.untried(`${notHere.join(', ')}: not tested with ${setUpOf(version, context.facts)}`, rehearseFirst),
    )
  return orFine(found, check, seen.join(', '))
}

/** Also Hubble's relay and UI, and Envoy. They carry no packet of a pod, so no probe would miss them. */
export function chartPodsReady({ kube }: Facts): Finding {
  const here = about('chart-pods-ready', "every pod of Cilium's chart is ready")
  const pods = kube.pods.filter(
    ({ namespace, labels, owner }) =>
      namespace === 'kube-system' && labels['app.kubernetes.io/part-of'] === 'cilium' && !owner?.startsWith('Job/'),
  )
  // A replica too many of the operator waits for a node for ever.
  const isSpare = ({ labels, node }: (typeof pods)[number]) => labels['io.cilium/app'] === 'operator' && node === null
  const unready = pods.filter((pod) => !pod.ready && !isSpare(pod))
  return unready.length === 0
    ? here.fine('yes')
    : here.blocks(
        `not ready: ${firstFew(unready.map(({ name, waiting }) => (waiting === null ? name : `${name} (${waiting})`)))}`,
        `read its events: kubectl -n kube-system describe pod ${unready[0]?.name}`,
      )
}

/** Where the plan has a move, `network-open` has these ports too. */
function newPortsOpen({ inventory }: PlanningContext, now: Facts, start: Values): Finding[] {
  const isInUse = ({ port, what }: { port: number; what: string }) =>
    what === 'Hubble'
      ? isOn(start, 'hubble.relay.enabled')
      : ciliumDatapath(start, []).listeners.some((one) => one.port === port)
  const paths = pathsOfValues(now, inventory.cilium).filter((path) => !isInUse(path))
  return [
    ...(paths.length === 0 ? [] : portsOpen({ ...now, paths })),
    ...(usesWireguard(start) ? [] : tunnelOpenInWireguard(now, inventory)),
  ]
}

/** Where the plan has a move, `kernels-fit` asks this. What runs already is not judged again. */
function btfKept(context: PlanningContext, now: Facts, start: Values, end: Values): Finding[] {
  const { version } = releaseOf(context)
  const cause = btfNeededFor(version, start) ? null : btfNeededFor(version, end)
  return cause === null ? [] : kernelHasBtf(now, { version, cause, instead: 'do without that feature' })
}

/** Where the plan has the stage `services`, that judges the values at the end. What runs already is not judged again. */
function servicesKept(context: PlanningContext, now: Facts, start: Values, end: Values): Finding[] {
  if (!servesServices(start) || !servesServices(end)) return []
  const { inventory } = context
  const serving = { ...inventory, cilium: { ...inventory.cilium, kubeProxyReplacement: true } }
  const deadHostPorts = (values: Values) =>
    hostPorts(now, serving, ciliumNodePorts(values) ?? undefined).filter(({ level }) => level !== 'fine')
  return [
    ...leasesStayRenewed(now, start, end),
    ...limitsThatBegin(now, start, end, releaseOf(context).version),
    ...newSince(deadHostPorts(start), deadHostPorts(end)),
  ]
}

export function stagesFit(context: PlanningContext, now: Facts): Finding[] {
  const { inventory, facts } = context
  const [stages, start, end] = [stagesOf(context), runAtStart(context), runAtEnd(context)]
  const has = (id: string) => stages.some((one) => one.id === id)
  const needed = stageOrder.filter(({ id }) => has(id))
  const endsKubeProxy = has('services') && kubeProxyRuns(facts)
  const endsTunnel = !isNative(start) && isNative(end)
  const needsOneSegment = (values: Values) => routesDirectly(values) && !isOn(values, 'directRoutingSkipUnreachable')
  const restarts = [...(has('move') ? ['the move'] : []), ...(endsKubeProxy ? ['the step kube-proxy-off-servers'] : [])]
  return [
    ...valuesReachable(context),
    ...encryptionKept(context, start, end, (path) => whereIs(context, path)),
    ...policiesStayOn(now, start, end, (path) => whereIs(context, path)),
    ...trafficNotCut(now, valuesAtStart(context), valuesAtEnd(context), (path) => whereIs(context, path)),
    ...balancersGetPorts(context, now, end, (path) => whereIs(context, path)),
    ...(has('move') ? firewallKeptAfterMove : firewallKept)(now, inventory, start, end),
    ...connectionsKept(stages),
    ...stagesTested(context, stages),
    ...apiAtEnd(context, now),
    ...virtualAddressMoves(now, restarts),
    ...devicesFit(now, end, isMigrated(facts) ? start : undefined, endsKubeProxy),
    ...nodesSparedAtEnd(now, inventory.cilium, end),
    ...(isMigrated(facts)
      ? [
          ...releaseChangeable(now, inventory.cilium),
          ...chartConfigFits(context, valuesAtStart(context), valuesAtEnd(context)),
          ...versionKept(context),
          ...ownersValuesKept(context),
          ...(stages.length > 0 ? configEditsKept(now, valueSets(context).at(-1)?.rendering) : []),
          ...newPortsOpen(context, now, start),
          ...btfKept(context, now, start, end),
          ...(isNative(end) ? [] : clientsKeptInTunnel(now)),
          ...(isNative(start) && !isNative(end) ? [runningPodsFitTunnel(now)] : []),
          ...agentsEverywhere(now),
          ...podsInRange(now, inventory.cilium.move),
        ]
      : []),
    ...(endsTunnel ? tunnelCanEnd(context, now) : []),
    ...(has('services') ? [] : servicesKept(context, now, start, end)),
    ...(!has('native-routing') && !needsOneSegment(start) && needsOneSegment(end) ? oneSegment(now) : []),
    ...needed.flatMap(({ check }) => check?.(context, now) ?? []),
    // The move's own checks have it.
    ...(!has('move') && (endsTunnel || needed.some(({ changesSourceIps }) => changesSourceIps))
      ? nodePortsSame(now)
      : []),
  ]
}
