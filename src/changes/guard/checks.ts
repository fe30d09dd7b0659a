import type { Finding } from '../../engine/model.ts'
import { hasLifeboat } from '../../inventory/roles.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about } from '../../model/steps/finding.ts'
import { guardMs } from './network-guards.ts'

const nodesCheck = about('nodes-answer', 'every node answers')
const apiCheck = about('api-answers', 'the Kubernetes API answers')
const hint = `If a guard (migrate's safety timer) was armed on the node, it restores the node's network within ${guardMs / 60_000} min. Otherwise power-cycle the node`

/** Warns about nodes and an API that do not answer. The run can begin without them, and waits for them later. */
export function silentNodes({ silent = {}, kube }: Facts): Finding[] {
  const nodes = Object.entries(silent).map(([name, why]) =>
    nodesCheck
      .on(name)
      .warns(
        `the node is unreachable (${why}). The steps that the plan marks with "${name}?" decide what to do on that node once it answers`,
        hint,
      ),
  )
  return [
    ...(nodes.length > 0 ? nodes : [nodesCheck.fine('yes')]),
    kube.reachable
      ? apiCheck.fine('yes')
      : apiCheck.warns(
          `${kube.error ?? 'no reason given'}. The run waits for the API`,
          "start K3s on every server where it is down. Its log says why: journalctl -u 'k3s*'",
        ),
  ]
}

/** Blocks until every node answers. */
export function nodesAnswer({ silent = {} }: Facts): Finding[] {
  const missing = Object.entries(silent).map(([name, why]) =>
    nodesCheck.on(name).blocks(`${why}. ${hint}`, "if the node still does not answer, look at the node's console"),
  )
  return missing.length > 0 ? missing : [nodesCheck.fine('yes')]
}

/** Blocks if the lifeboat is silent: it is the one server that the run begins from. */
export function lifeboatAnswers({ silent = {} }: Facts, inventory: Inventory): Finding[] {
  const { lifeboat } = inventory
  const isAlone = !hasLifeboat(inventory)
  const check = isAlone
    ? about('lifeboat-answers', 'the server answers')
    : about('lifeboat-answers', 'the lifeboat (the server that gets Cilium last) answers')
  const here = check.on(lifeboat)
  const fix = isAlone
    ? `${hint}. Then plan again`
    : 'set lifeboat in the inventory to a server that answers, then plan again'
  const why = silent[lifeboat]
  return why === undefined ? [here.fine('the run begins from this server')] : [here.blocks(why, fix)]
}

export function apiAnswers({ kube }: Facts): Finding[] {
  return kube.reachable
    ? [apiCheck.fine(kube.version ?? 'yes')]
    : [apiCheck.blocks(kube.error ?? 'no reason given', "read K3s' log on a server: journalctl -u 'k3s*'")]
}
