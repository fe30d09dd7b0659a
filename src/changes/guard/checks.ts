import type { Finding } from '../../engine/model.ts'
import { hasLifeboat } from '../../inventory/roles.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, orFine } from '../../model/steps/finding.ts'
import { guardMs } from './network-guards.ts'

export const nodesCheck = about('nodes-answer', 'every node answers')
export const apiCheck = about('api-answers', 'the Kubernetes API answers')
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
    ...orFine(nodes, nodesCheck, 'yes'),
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
  return orFine(missing, nodesCheck, 'yes')
}

export const lifeboatCheck = about('lifeboat-answers', 'the server from which the run begins answers')

export function lifeboatAnswers({ silent = {} }: Facts, inventory: Inventory): Finding {
  const here = lifeboatCheck.on(inventory.lifeboat)
  const fix = hasLifeboat(inventory)
    ? 'set lifeboat in the inventory to a server that answers, then plan again'
    : `${hint}. Then plan again`
  return here.blocksIf(silent[inventory.lifeboat] ?? null, fix)
}
