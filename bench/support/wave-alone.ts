/** What a worker does for the clusters of a wave, with no fleet and no database. It says when they are planned, and when moved. */
import { once } from 'node:events'
import { openCluster } from '../../src/index.ts'

const runbook = './runbook.ts'
const moves: (() => Promise<void>)[] = []
for (const inventory of process.argv.slice(2)) {
  const cluster = openCluster(inventory)
  const { file } = await cluster.plan({ runbook })
  moves.push(async () => {
    const [difference] = await cluster.drift(file, { runbook })
    const end = difference ?? (await cluster.run(file, { runbook })).end
    if (end !== 'finished') throw new Error(`${inventory}: ${end}`)
  })
}
process.send?.('planned')
await once(process, 'message')
await Promise.all(moves.map((move) => move()))
process.send?.('moved')
