/**
 * Shows what the gate's probe sees without any move, while K3s is away on the server that has the probe's backends (docs/measurements.md).
 * It needs a real practice cluster with three servers, on flannel. Run it as root: npx node bench/in-place/server-away.ts LAB
 */
import { setTimeout as pause } from 'node:timers/promises'
import { find } from '../../src/lab/lab.ts'
import { onNode } from '../../test/lab/support/lab-access.ts'
import { addProbedPods } from '../gate/workload.ts'
import { observe } from './observe.ts'
import { show } from './show.ts'
import { sidesOf, space } from './workload.ts'

/** As long as in the run of the gate that failed. */
const awayMs = 100_000

const lab = find(process.argv[2])
const server = sidesOf(lab).there.name
await addProbedPods(lab)
const figures = await observe(lab, async () => {
  await onNode(lab, server, 'systemctl stop k3s')
  await pause(awayMs)
  await onNode(lab, server, 'systemctl start k3s')
  await onNode(
    lab,
    server,
    `k3s kubectl -n ${space} wait --for=condition=Ready pod -l 'app in (far,door)' --timeout=5m`,
  )
})
console.log(show(figures))
console.log(await onNode(lab, server, "iptables-save -t filter | grep -e '-A FORWARD .*KUBE-ROUTER-FORWARD'"))
