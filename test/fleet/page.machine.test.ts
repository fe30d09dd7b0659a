import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { fleetPage } from '../../src/fleet/page.ts'
import { launchChromium } from '../support/chromium.ts'
import { someStatus } from './support/some-status.ts'

const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core'), 'utf8')

/** With PICTURES=FOLDER, it saves what it saw. */
test('in Chromium, 5,000 rows can be searched, light and dark, narrow and wide', {
  timeout: 900_000,
}, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'fleet-page-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, 'fleet.html'), fleetPage(someStatus(5000)))
  await using browser = await launchChromium()
  const page = await browser.newPage()
  page.setDefaultTimeout(0)
  const errors: string[] = []
  page.on('console', (message) => errors.push(message.text())).on('pageerror', ({ message }) => errors.push(message))
  await page.goto(`file://${folder}/fleet.html`)
  const shown = () =>
    page.evaluate(`[...document.querySelectorAll('#clusters tbody tr:not([hidden]) th')].map((th) => th.textContent)`)
  expect(await shown()).toHaveLength(100)
  await page.click('#more')
  expect(await shown()).toHaveLength(500)
  await page.fill('#words', 'shop-4999 north')
  expect(await shown()).toEqual(['shop-4999'])
  await page.fill('#words', 'region=south')
  await page.selectOption('#state', 'held')
  await page.click('#groups details:last-child summary')
  await page.evaluate(axe)
  for (const [colorScheme, width] of [
    ['light', 400],
    ['dark', 400],
    ['light', 1400],
    ['dark', 1400],
  ] as const) {
    await page.emulateMedia({ colorScheme })
    await page.setViewportSize({ width, height: 900 })
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width)
    const cutOff = `[...document.querySelectorAll('.scroll')].filter((box) => box.scrollWidth > box.clientWidth).map((box) => box.ariaLabel)`
    expect(await page.evaluate(cutOff)).toEqual([])
    const { PICTURES } = process.env
    if (PICTURES) await page.screenshot({ path: join(PICTURES, `${colorScheme}-${width}.png`), fullPage: true })
  }
  await page.evaluate(`for (const row of document.querySelectorAll('tr[hidden]')) row.remove()`)
  expect(await page.evaluate('axe.run().then(({ violations }) => violations.map(({ id }) => id))')).toEqual([])
  expect(errors).toEqual([])
})
