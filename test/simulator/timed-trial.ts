/** `--trial-for` on a simulated cluster. The run's folder is real. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { inventoryOfRuns } from '../../src/cli/call.ts'
import { resumeJob, storeOf } from '../../src/run/jobs.ts'
import { readerOf } from './operator/context.ts'
import type { Site } from './owner/site.ts'
import { twoNodes } from './two-nodes.ts'

let site: Site

// The trial imports the next four in place of its real connections. Simulated time stands still between them, so that the
// speed of the real disk does not count.

export const systemClock = { nowMs: () => site.state.nowMs, sleep: (ms: number) => site.simulation.idle(ms) }

export function connect(inventory) {
  const { simulation } = site
  const read = (...args) =>
    simulation.drive(() => simulation.process('alice', (one) => readerOf(one, inventory).read(...args)))
  return { reader: { read }, async [Symbol.asyncDispose]() {} }
}

/** The nodes' record of flows is not simulated. This one is complete, and empty. */
export const readFlows = async () => ({ fromMs: 0, untilMs: site.state.nowMs, flows: [], leftOut: [] })

export async function drive({ run, until, to }) {
  const line = to === undefined ? `resume${until ? ` --until ${until}` : ''}` : `rollback${to ? ` --to ${to}` : ''}`
  await site.exit(line)
  copyDisk(run)
  if (site.thrown) throw site.thrown
  return to === undefined ? 'finished' : 'rolled-back'
}

function copyDisk(run): void {
  const [{ disk }] = site.runs
  writeFileSync(run.journal.name, disk.journal.lines.join(''), { mode: 0o600 })
  for (const [name, { text }] of Object.entries(disk.files).filter(([name]) => name.startsWith('records/'))) {
    mkdirSync(dirname(join(run.dir, name)), { recursive: true, mode: 0o700 })
    writeFileSync(join(run.dir, name), text, { mode: 0o600 })
  }
}

/** A copy of the trial's two modules, because other tests of this process use the real ones. */
async function simulatedTrial() {
  const mark = '?simulated'
  const hooks = registerHooks({
    resolve(name, context, next) {
      if (!context.parentURL?.endsWith(mark)) return next(name, context)
      if (['./connections.ts', './flows.ts', './driving.ts'].includes(name)) return next(import.meta.url, context)
      return next(name.endsWith('/timed-trial.ts') ? `${name}${mark}` : name, context)
    },
  })
  return await import(`../../src/cli/timed-trial.ts${mark}`).finally(() => hooks.deregister())
}

/** `migrate resume --trial-for TIME --yes`. @param given has the inventory `twoNodes`, and a run that has not left its trial */
export async function resumeWithTrial(given: Site, forMs: number): Promise<void> {
  site = given
  const folder = mkdtempSync(join(tmpdir(), 'trial-'))
  try {
    const options = { inventoryFile: join(folder, 'inventory.yaml'), json: false, terminal: {} }
    writeFileSync(options.inventoryFile, twoNodes, { mode: 0o600 })
    const inventory = inventoryOfRuns(options, true)
    const { runId, plan, facts } = site.runs[0].of
    copyDisk(await (await storeOf(inventory)).createRun(runId, { plan, facts }))
    const job = await resumeJob(inventory, { note() {} }, { until: 'trial' })
    await (await simulatedTrial()).driveThroughTrial(job, options, { yes: true }, forMs)
  } finally {
    rmSync(folder, { recursive: true })
  }
}
