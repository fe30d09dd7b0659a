import type { PlanningContext, Wave } from './declare.ts'

const largestWave = 4

/**
 * The nodes in the order in which they move: the canary alone, then twice as many each time, agents before servers, the
 * lifeboat alone at the end. Never more servers at once than etcd can do without.
 */
export function waves({ inventory: { nodes, canary, lifeboat } }: Pick<PlanningContext, 'inventory'>): Wave[] {
  const servers = nodes.filter(({ role }) => role === 'server').length
  const spare = Math.max(1, Math.floor((servers - 1) / 2))
  const found: string[][] = [[canary]]
  for (const role of ['agent', 'server'] as const) {
    const rest = nodes.filter((node) => node.role === role && node.name !== canary && node.name !== lifeboat)
    while (rest.length > 0) {
      const size = Math.min(2 ** found.length, largestWave, role === 'server' ? spare : largestWave)
      found.push(rest.splice(0, size).map(({ name }) => name))
    }
  }
  if (canary !== lifeboat) found.push([lifeboat])
  return found.map((names, at) => ({ number: at + 1, nodes: names }))
}
