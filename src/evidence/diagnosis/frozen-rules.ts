import { kubeRouterRules } from '../../cluster/netfilter/kube-router.ts'
import { nodesWithRules, policyControllerIsOff, rulesByNode, sumOf } from './cni-traces.ts'
import { diagnosed, isStoppedThere, notFound, point, type Rule } from './diagnosis.ts'

export const frozenRules: Rule = {
  id: 'frozen-rules',
  move: 'ends-it',
  explains: isStoppedThere,
  judge(evidence) {
    const { facts, rejects } = evidence
    if (!policyControllerIsOff(facts)) return notFound
    // If a node's chains change, K3s was not restarted there, and its controller is still running.
    const alive = new Set(rejects.filter(({ reconcilesMs }) => reconcilesMs.length > 0).map(({ node }) => node))
    const found = nodesWithRules(facts, kubeRouterRules).filter(({ node }) => !alive.has(node.name))
    if (found.length === 0) return notFound
    const sampled = rejects.filter(
      ({ node, problem }) => problem === null && found.some((one) => one.node.name === node),
    )
    const allSampled = sampled.length === found.length
    return diagnosed({
      title: 'the policy controller is off, but its old rules still refuse connections',
      what: "K3s removes nothing when its policy controller is switched off. kube-router's rules stay as they were. The stale rules refuse new pods that they do not know. A new pod that gets a deleted pod's address also gets that pod's rules.",
      where: found.map(({ node }) => `node ${node.name}`),
      figures: [
        { what: 'rules of kube-router', value: sumOf(found), unit: 'rules' },
        { what: 'nodes that have them', value: found.length, unit: 'count' },
      ],
      points: [
        point('the policy controller is off on every server', true, 'disable-network-policy: true'),
        point("kube-router's iptables rules are still there", true, rulesByNode(found)),
        point(
          'nothing updates these rules',
          allSampled ? true : undefined,
          allSampled ? 'no change while watched' : 'not all of these nodes were watched',
        ),
      ],
      disproof: 'the names of the KUBE-POD-FW chains change after a pod is created on the node',
      advice: [
        {
          text: 'Remove these rules and their ipsets, and nothing else. The plan has a step for it.',
          command: 'migrate plan',
          warning:
            'do not clean up with grep: `grep -v KUBE-ROUTER` leaves chains and sets, and `grep -v KUBE-` breaks kube-proxy',
        },
      ],
      source: 'k3s#7244',
    })
  },
}
