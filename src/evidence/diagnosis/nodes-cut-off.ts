import { chartVersionOf } from '../../cluster/cilium/standing.ts'
import { nodesSparedNow, servicesAtNodes } from '../../cluster/values/node-addresses.ts'
import { diagnosed, notFound, point, type Rule } from './diagnosis.ts'

/** docs/versions.md#known-faults */
export const nodesCutOff: Rule = {
  id: 'nodes-cut-off',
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
          'whether Cilium cuts pods off from the nodes: its release names no version. migrate verify judges it',
        ],
      }
    const isNow = found.level === 'blocks'
    return diagnosed({
      rule: 'nodes-cut-off',
      title: 'Cilium drops packets of pods to the nodes',
      what: `${found.detail}.`,
      where: services.map((name) => `Service ${name}`),
      sinceMs: null,
      confidence: isNow ? 'likely' : 'possible',
      figures: [{ what: "LoadBalancer Services at a node's address", value: services.length, unit: 'count' }],
      points: [
        point("a LoadBalancer Service has a node's address", true, services.join(', ')),
        point('Cilium takes such addresses for its own', true, 'defaultLBServiceIPAM: lbipam'),
        point('this release does so on such a cluster', isNow, version),
      ],
      disproof: "`cilium-dbg bpf lb list` in an agent has no line ADDRESS:0/ANY for a node's address",
      advice: [{ text: `Give Cilium defaultLBServiceIPAM: none. To do so, ${found.fix}` }],
      source: 'docs/versions.md#known-faults; cilium#44430',
    })
  },
}
