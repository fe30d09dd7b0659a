import { expect, test } from 'vitest'
import { leasesStayRenewed } from '../../../src/changes/load-balancer/leases.ts'

const services = Array.from({ length: 60 }, (_, at) => ({ type: 'LoadBalancer', addresses: [`192.0.2.${at}`] }))
const withQps = (qps: number, enabled = true) => ({ l2announcements: { enabled }, k8sClientRateLimit: { qps } })

test.each([
  ['lowers the limit too far', withQps(60), withQps(10), ['leases-lost']],
  ['lowers it a little', withQps(60), withQps(12), []],
  ['keeps a limit that is too low', withQps(10), withQps(10), []],
  ['announces nothing', withQps(60, false), withQps(10, false), []],
])('a later run that %s', (_, start, end, names) => {
  expect(leasesStayRenewed({ kube: { services } }, start, end).flatMap(({ accept }) => accept)).toEqual(names)
})
