import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'

const here = about('chart-pods-ready', "every pod of Cilium's chart is ready")

/** Also Hubble's relay and UI, and Envoy. They carry no packet of a pod, so no probe would miss them. */
export function chartPodsReady({ kube }: Facts): Finding {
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
