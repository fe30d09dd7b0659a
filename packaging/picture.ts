/**
 * Makes the README's picture: the top of a page that `migrate report` wrote. It uses the system's Chromium, or the one that
 * CHROMIUM names. Run it with: node packaging/picture.ts REPORT.html
 */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { chromium } from 'playwright-core'

const [report] = process.argv.slice(2)
if (report === undefined) throw new Error('name a page of migrate report: node packaging/picture.ts REPORT.html')

await using browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium',
  // Root has no sandbox to go into.
  args: process.getuid?.() === 0 ? ['--no-sandbox'] : [],
})
const page = await browser.newPage({ viewport: { width: 1280, height: 930 }, colorScheme: 'light' })
await page.goto(pathToFileURL(report).href)
await page.screenshot({ path: join(import.meta.dirname, '../docs/report.png') })
