/**
 * Whoever edits the values file as a finding advises is rid of it, by each way out that it names. A later finding may ask for more,
 * and never for the opposite.
 */
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { type Values, withValue } from '../../src/cluster/values/paths.ts'
import { valueAt } from '../../src/cluster/values/value-checks.ts'
import type { Finding } from '../../src/engine/model.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { type Change, onFlannel, wanting } from '../support/hosts.ts'
import { type Edit, egressKept } from '../support/value-advice.ts'
import { policy } from './spoiled.ts'

/** The blockers and warnings of the whole pre-flight whose advice is an edit of the values. */
function advised(values: Values, facts: Facts): Finding[] {
  const { inventory } = wanting(values, facts)
  const runbook = runbookOf('your-cilium', inventory)
  return runbook
    .phases(runbook.parseParams({}), facts)
    .flatMap(({ steps }) => steps)
    .flatMap((step) =>
      step.kind === 'gate' && step.preflight && step.when?.(facts) !== false ? step.check(facts, {}, {}) : [],
    )
    .filter((finding) => finding.level !== 'fine' && finding.kind === undefined && egressKept(finding).length > 0)
}

const said = ({ detail }: Finding) => detail.replace(/^values\.yaml(:\d+)?: /, '')
const mostRounds = 4

/** Takes this way out, and then the first one of every finding that it brings. */
function follow(given: Values, facts: Facts, finding: Finding, way: Edit[], known: readonly string[]): void {
  let [values, edits] = [given, way]
  const made: Edit[] = []
  for (let round = 1; edits.length > 0; round++) {
    expect(round, `the advice after "${finding.fix}" never ends`).toBeLessThanOrEqual(mostRounds)
    for (const [path, value] of edits) values = withValue(values, path, value)
    made.push(...edits)
    for (const [path, value] of made) expect(valueAt(values, path), `"${finding.fix}" is undone`).toEqual(value)
    const now = advised(values, facts)
    expect(now.map(said), `after "${finding.fix}"`).not.toContain(said(finding))
    edits = now.filter((one) => !known.includes(said(one))).flatMap((one) => egressKept(one)[0] ?? [])
  }
}

const replaced = 'kubeProxyReplacement: true\n'
const native = 'routingMode: native\nautoDirectNodeRoutes: true\n'
const fast = `${replaced}${native}bpf: {masquerade: true}\n`
const onPi: Change = ({ kernel }) => Object.assign(kernel?.config?.options ?? {}, { ARM64_VA_BITS_39: 'y' })

test.each<[values: string, ...nodes: Change[]]>([
  ['autoDirectNodeRoutes: true'],
  ['routingMode: native'],
  [`${native}ipv4NativeRoutingCIDR: 10.244.0.0/16`],
  [`${native}ipv4NativeRoutingCIDR: 192.168.0.0/16`],
  ['enableIPv4Masquerade: false'],
  [`${fast}ipMasqAgent: {enabled: true}`],
  [`${replaced}loadBalancer: {mode: dsr}`],
  [`${fast}loadBalancer: {mode: hybrid, dsrDispatch: geneve}`],
  [`${replaced}loadBalancer: {acceleration: native}`],
  [`${replaced}installNoConntrackIptablesRules: true`],
  [`${replaced}${native}installNoConntrackIptablesRules: true`],
  [`${fast}egressMasqueradeInterfaces: eth0`],
  [`${replaced}bandwidthManager: {enabled: true, bbr: true}`],
  [`${replaced}bandwidthManager: {bbr: true}`],
  [`${replaced}bpf: {hostLegacyRouting: true}\nbandwidthManager: {enabled: true, bbr: true}`],
  ['maglev: {tableSize: 1000}'],
  ['l2announcements: {enabled: true}'],
  ['gatewayAPI: {enabled: true}'],
  ['nodePort: {enabled: true}'],
  ['tunnel: disabled\nautoDirectNodeRoutes: true'],
  ['kubeProxyReplacement: strict'],
  ['containerRuntime: {integration: containerd}'],
  ['ipam: {operator: {clusterPoolIPv4PodCIDR: 10.42.0.0/16}}'],
  ['ipam: {mode: multi-pool}'],
  ['bpf: {datapathMode: netkit}'],
  ['tunnelPort: 8472'],
  ['cleanState: true'],
  ['ipv6: {enabled: true}'],
  ['devices: wlan+'],
  ['MTU: 9000'],
  ['cni: {binPath: /var/lib/rancher/k3s/data/cni}'],
  ['nodeSelector: {cilium: here}'],
  [`${replaced}k8sServiceHost: 10.43.0.1\nk8sServicePort: 443`],
  [`${replaced}k8sServiceHost: auto`],
  [`${replaced}k8sServiceHost: 192.168.77.11`],
  [`${replaced}operator: {hostNetwork: false}`],
  [`${replaced}image: {pullPolicy: Always}`],
  ['policyAuditMode: true'],
  ['envoy: {enabled: true}', onPi],
])('%j', (text, ...changes) => {
  const [values, facts] = [parse(text), onFlannel(...changes)]
  policy({ podSelector: {}, ingress: [{}] })(facts)
  const found = advised(values, facts)
  expect(found).not.toEqual([])
  for (const finding of found)
    for (const way of egressKept(finding)) follow(values, facts, finding, way, found.map(said))
})
