import { chartVersionOf } from '../../cluster/cilium/standing.ts'
import { nodesSparedNow, servicesAtNodes } from '../../cluster/values/node-addresses.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { diagnosed, notFound, point, type Rule } from './diagnosis.ts'

/** docs/versions.md#known-faults */
export const nodesCutOff: Rule = {
  id: 'nodes-cut-off',
  move: 'unknown',
  judge({ facts }) {
    const [services, version] = [servicesAtNodes(facts), chartVersionOf(facts)]
    if (services.length === 0) return notFound
    // A packed chart names no version. The values still tell whether any release could do it.
    const [found] = nodesSparedNow(facts, version ?? '1.19.0')
    if (found?.fix === undefined) return notFound
    if (!version)
      return {
        ...notFound,
        notMeasured: [
          'whether Cilium cuts pods off from the nodes: its Helm release names no version. migrate verify checks this',
        ],
      }
    const isNow = found.level === 'blocks'
    return diagnosed({
      title: 'Cilium drops packets from pods to the nodes',
      what: `${found.detail}.`,
      where: services.map((name) => `Service ${name}`),
      confidence: isNow ? 'likely' : 'possible',
      figures: [{ what: "LoadBalancer Services at a node's address", value: services.length, unit: 'count' }],
      points: [
        point("a LoadBalancer Service has a node's address", true, firstFew(services, 3)),
        point('Cilium handles such addresses as LoadBalancer addresses', true, 'defaultLBServiceIPAM: lbipam'),
        point('this release of Cilium drops such packets on a cluster like this one', isNow, version),
      ],
      disproof: "`cilium-dbg bpf lb list` in an agent has no line ADDRESS:0/ANY for a node's address",
      advice: [{ text: `Set defaultLBServiceIPAM: none in Cilium's values. To do so, ${found.fix}` }],
      source: 'docs/versions.md#known-faults; cilium#44430',
    })
  },
}
