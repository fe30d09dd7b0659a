/** Whether an agent can renew the leases of the addresses that it announces. Pure. */
import { parseDuration } from '../../base/duration.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { movable } from './findings.ts'

const defaultQps = 10
/** An agent looks at each lease every 2 s. Beyond this, too little is left for its other requests. */
const safeServicesPerQps = 1.5
/** An agent gives up a lease that it could not renew within `leaseRenewDeadline`: Cilium's l2-announcements.rst. */
const defaultDeadlineMs = 5_000

/** Go also reads `1m30s`. */
const deadlineMsOf = (written: unknown): number =>
  (String(written).match(/[\d.]+[a-z]+/g) ?? []).reduce((sum, part) => sum + (parseDuration(part) ?? 0), 0) ||
  defaultDeadlineMs

/** @param length how many Services Cilium announces. Each has a lease */
export function leasesRenewed(length: number, values: Values): Finding[] {
  const qps = Number(valueAt(values, 'k8sClientRateLimit.qps')) || defaultQps
  const deadlineMs = deadlineMsOf(valueAt(values, 'l2announcements.leaseRenewDeadline'))
  const enough = Math.ceil(length * Math.max(1, 1000 / deadlineMs))
  const fix = `write k8sClientRateLimit: {qps: ${enough}, burst: ${2 * enough}} in your values`
  if (length > (qps * deadlineMs) / 1000)
    return [
      movable.harms(
        ['leases-lost'],
        `with ${qps} requests a second, one agent can't renew the leases of ${length} Services in time. If it holds them, their addresses stop answering again and again`,
        fix,
      ),
    ]
  if (length <= qps * safeServicesPerQps) return []
  return [
    movable.warns(
      `every agent asks the API for the leases of ${length} Services every 2 s, and may lose a lease because of its API rate limit`,
      fix,
    ),
  ]
}

/** For a change of values while Cilium announces the addresses already. What is so today is not judged again. */
export function leasesStayRenewed({ kube }: Facts, start: Values, end: Values): Finding[] {
  if (![start, end].every((values) => isOn(values, 'l2announcements.enabled'))) return []
  const { length } = kube.services.filter(({ type, addresses = [] }) => type === 'LoadBalancer' && addresses.length > 0)
  const lostWith = (values: Values) => leasesRenewed(length, values).filter(({ level }) => level === 'blocks')
  return lostWith(start).length > 0 ? [] : lostWith(end)
}
