import { refusedServices as servicesRefusedOn } from '../../changes/cleanup/stale-refusals.ts'
import { diagnosed, isStoppedThere, notFound, point, type Rule } from './diagnosis.ts'

export const refusedServices: Rule = {
  id: 'refused-services',
  move: 'ends-it',
  explains: (one, found) =>
    isStoppedThere(one, found) && found.where.some((text) => new RegExp(` ${one.service}(:|,|$)`).test(text)),
  judge({ facts }) {
    const found = Object.values(facts.nodes)
      .map((node) => ({ node: node.name, services: servicesRefusedOn(node) }))
      .filter(({ services }) => services.length > 0)
    if (found.length === 0) return notFound
    const where = found.map(({ node, services }) => `node ${node}: ${services.join(', ')}`)
    const count = new Set(found.flatMap(({ services }) => services)).size
    return diagnosed({
      title: 'nodes refuse connections to Services that have pods',
      what: 'While these Services had no pods, kube-proxy had a rule that refused connections to them. kube-proxy later deleted that rule, but kube-router wrote it back. These nodes refuse the Services until kube-proxy writes its rules again, which can take an hour.',
      where,
      figures: [{ what: 'Services that a node refuses', value: count, unit: 'count' }],
      points: [point("kube-proxy's other rules send the same Services to pods", true, `${count}`)],
      disproof: 'the Services work from pods on these nodes',
      advice: [
        {
          text: 'Create and delete any Service. This makes kube-proxy write its rules again, on every node.',
          command: 'kubectl create service clusterip nudge --tcp=80 && kubectl delete service nudge',
        },
      ],
      source: 'seen on K3s 1.34.10',
    })
  },
}
