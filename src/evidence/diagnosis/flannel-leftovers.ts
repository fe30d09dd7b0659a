import { isFlannelTunnel } from '../../cluster/flannel/names.ts'
import { flannelRules } from '../../cluster/flannel/rules.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { clusterCidrs, flannelIsOff, nodesWithRules, rulesByNode, sumOf } from './cni-traces.ts'
import { diagnosed, notFound, point, type Rule } from './diagnosis.ts'

const hasLinkUp = ({ network }: NodeFacts) => network.links.some(({ name, up }) => isFlannelTunnel(name) && up)

export const flannelLeftovers: Rule = {
  id: 'flannel-leftovers',
  move: 'ends-it',
  judge({ facts }) {
    if (!flannelIsOff(facts)) return notFound
    const found = nodesWithRules(facts, flannelRules(clusterCidrs(facts).join(',')))
    if (found.length === 0) return notFound
    return diagnosed({
      title: "flannel is off, but its rules still rewrite pods' addresses",
      what: "Rules in the chain FLANNEL-POSTRTG replace a pod's address by its node's when it connects to a pod on another node. NetworkPolicies that allow the pod then do not match, and the connection is dropped without an error.",
      where: found.map(({ node }) => `node ${node.name}`),
      figures: [
        { what: 'rules of flannel', value: sumOf(found), unit: 'rules' },
        {
          what: "nodes where flannel's interface is still up",
          value: found.filter(({ node }) => hasLinkUp(node)).length,
          unit: 'count',
        },
      ],
      points: [
        point('flannel is off on every server', true, 'flannel-backend: none'),
        point("flannel's iptables rules are still there", true, rulesByNode(found)),
      ],
      disproof: "pods on other nodes see the sending pod's own address",
      advice: [
        {
          text: 'Remove these rules. The plan has a step for it.',
          command: 'migrate plan',
          warning: 'pods that still use flannel need these rules to connect to the outside',
        },
      ],
      source: 'tigera/docs PR#2768',
    })
  },
}
