/** Run on the operator's side of a lab with the path of its inventory: plays the scenario on its nodes, as JSON. */

import { personAt } from '../../../../src/cli/terminal.ts'
import { parseFacts } from '../../../../src/collect/schema.ts'
import { readPlanFile } from '../../../../src/engine/plan-file.ts'
import { openRunStore } from '../../../../src/engine/run-store.ts'
import { loadInventory } from '../../../../src/inventory/load.ts'
import { connectRun } from '../../../../src/run/connections.ts'
import { choose, planFrom } from '../../../../src/run/planning.ts'
import { playScenario } from './scenario.ts'

const [inventoryFile = '', planFile = ''] = process.argv.slice(2)
const inventory = loadInventory(inventoryFile, { checkFiles: true })
// A simulated cluster has no flows, and so its plan has no step for them.
const { flows: _, ...facts } = parseFacts((await readPlanFile(planFile)).facts, planFile, '')
const file = { plan: planFrom(facts, inventory, await choose(inventory, undefined, {})), facts }
const store = await openRunStore(inventory.stateDir, inventory.cluster.name)
const run = await store.createRun('side-by-side', file)
await using opened = await connectRun(
  { inventory, run, file },
  personAt({ interactive: false, live: false, colour: false, width: 120 }),
  {
    emit: () => undefined,
    operator: { confirm: async () => 'stop', drift: async () => 'stop' },
    interrupts: { stop: new AbortController().signal, abort: new AbortController().signal },
  },
)
process.stdout.write(JSON.stringify(await playScenario(opened.context)))
