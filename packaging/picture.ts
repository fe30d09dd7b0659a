/**
 * Makes the README's picture and its caption from the newest run of a cluster: the top of the page that `migrate report` writes.
 * It contacts no node, and uses the system's Chromium, or the one that CHROMIUM names.
 * The variables of a real test name the cluster's builds.
 */
import { createHash } from 'node:crypto'
import { mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { chromium } from 'playwright-core'
import { mustRun } from '../src/base/program.ts'
import { parseFacts } from '../src/collect/schema.ts'
import { openRunStore } from '../src/engine/run-store.ts'
import { openInventory } from '../src/inventory/load.ts'
import { releaseOfPlan } from '../src/run/kept-files.ts'
import { buildsOfRealTests } from '../test/slow/read-builds.ts'
import { type Pictured, picturedFile, pictureFile } from './reference/pictured.ts'

/** Down to the end of the timeline's drawing. */
async function topOf(report: string): Promise<Buffer> {
  await using browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium',
    // Root has no sandbox to go into.
    args: process.getuid?.() === 0 ? ['--no-sandbox'] : [],
  })
  const width = 1280
  const page = await browser.newPage({ viewport: { width, height: 930 }, colorScheme: 'light' })
  await page.goto(pathToFileURL(report).href)
  const timeline = await page.locator('#story figure svg:visible').last().boundingBox()
  if (timeline === null) throw new Error('the report has no timeline')
  return await page.screenshot({ fullPage: true, clip: { x: 0, y: 0, width, height: timeline.y + timeline.height } })
}

const [inventory, circumstances] = process.argv.slice(2)
if (inventory === undefined || circumstances === undefined)
  throw new Error('usage: npm run picture -- INVENTORY "Which machine, and what was done during the run."')

using folder = mkdtempDisposableSync(join(tmpdir(), 'picture-'))
const report = join(folder.path, 'report.html')
const migrate = join(import.meta.dirname, '../src/cli/main.js')
const { runId } = JSON.parse(
  await mustRun([process.execPath, migrate, 'report', '--json', '-i', inventory, '-o', report]),
)
const { stateDir, cluster } = openInventory(inventory, { checkFiles: false })
const { plan, facts } = await (await (await openRunStore(stateDir, cluster.name)).openRun(runId)).plan()
const { nodes } = parseFacts(facts, `the facts of run ${runId}`, 'Take another run').kube
if (releaseOfPlan(plan) === undefined) throw new Error(`run ${runId} is no move to Cilium`)

const picture = await topOf(report)
const pictureSha256 = createHash('sha256').update(picture).digest('hex')
const pictured: Pictured = {
  runId,
  release: plan.toolVersion,
  builds: await buildsOfRealTests(),
  nodes: nodes.length,
  circumstances,
  pictureSha256,
}
writeFileSync(pictureFile, picture)
writeFileSync(picturedFile, `${JSON.stringify(pictured, null, 2)}\n`)
