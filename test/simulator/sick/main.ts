/**
 * `npx node test/simulator/sick/main.ts [--servers 3] [--stages] [--quiet] EVENT...` plays events on a simulated cluster that
 * begins on flannel. It prints what `migrate` says from the first sickness or kill on, and where each node then stands.
 *
 *   run, 'run --until trial', resume, 'rollback --to before-switch'     a command, with --yes
 *   helm-fails, down:a2, agent-crashes:all                              a sickness of sicknesses.ts
 *   'rollback, down:a2 at 12th, kill at 40s'                            both, at moments of a command (sites.ts)
 *   'down:a2 for 90s', 'rollback, down:s1 at 12th for 90s'              a sickness that ends by itself
 *   heal, 'heal down:s1', 'rollback, heal down:s1 at 30s'               the end of all sicknesses, or of one
 *   gone:a2                                                             the owner deletes the Node, also in the inventory
 *   'agents dial any', 'agents dial s2'                                 at each start from now on. Else: the first server
 *   'questions wait 300s'                                               for their answer, from now on
 *   'another machine'                                                   which has no run, types the next commands
 *   'wait 600s'
 */
import { parseArgs } from 'node:util'
import { duration } from '../../../src/base/duration.ts'
import { table } from '../../../src/report/table.ts'
import { networkInForce } from '../cluster/k3s.ts'
import { type ClusterState, isHeard } from '../cluster/state.ts'
import { leftovers } from './leftovers.ts'
import { carriersOf, newPodFaults } from './new-pods.ts'
import { flannelSite } from './sites.ts'
import { Story } from './story.ts'

const say = (text: string) => process.stdout.write(`${text}\n`)

function standing(state: ClusterState): string {
  const faults = newPodFaults(state, Object.keys(state.nodes))
  const rows = Object.values(state.nodes).map((node) => {
    const agent = state.cilium.agents[node.name]
    return [
      node.name,
      node.powered ? node.unit.phase : 'down',
      carriersOf(node).join(' and ') || 'none',
      networkInForce(node) ?? 'none',
      node.agentHeld ? 'held' : agent ? (agent.ready ? 'ready' : 'not ready') : 'none',
      node.handover ? (node.handover.committed ? 'committed' : 'runs') : 'none',
      node.guard?.state ?? 'none',
      node.powered && node.nodeReady && isHeard(state, node) ? 'yes' : 'no',
      faults[node.name] ?? 'starts',
    ]
  })
  return table(
    [['node', 'K3s', 'pods on', 'CNI', 'agent', 'keeper', 'guard', 'Ready', 'a new pod'], ...rows],
    200,
  ).join('\n')
}

const { values, positionals: events } = parseArgs({
  allowPositionals: true,
  options: { servers: { type: 'string' }, stages: { type: 'boolean' }, quiet: { type: 'boolean' } },
})
const story = new Story(flannelSite(values.servers === '3' ? 3 : 1, values.stages === true))
const { state, simulation } = story.site
state.pace = 1
const firstTrouble = events.findIndex((event) => !/^(run|resume|wait|agents|questions)[^,]*$/.test(event))
for (const [at, event] of events.entries()) {
  const isShown = at >= firstTrouble
  if (isShown && !values.quiet) story.hear = say
  say(`\n== ${event}`)
  const exit = await story.play(event)
  if (exit) say(`exit ${exit.code} after ${duration(exit.tookMs)}${exit.error ? `: ${exit.error}` : ''}`)
  if (isShown && (exit || event.startsWith('wait'))) say(standing(state))
}
if (events.findLast((event) => !event.startsWith('wait'))?.startsWith('rollback')) {
  await simulation.idle(60_000)
  const left = leftovers(simulation)
  say(`\nA minute later, ${left.length} lines differ from the cluster before the move`)
  for (const line of left.slice(0, 40)) say(`  ${line.slice(0, 160)}`)
}
