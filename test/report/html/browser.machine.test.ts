import { readFileSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type axe from 'axe-core'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { servePage } from '../../../src/cli/page-server.ts'
import { livePage, liveSections } from '../../../src/report/html/live-page.ts'
import { reportPage } from '../../../src/report/html/page.ts'
import { variants } from '../../support/all-cases.ts'
import { launchChromium } from '../../support/chromium.ts'
import { measuredRun, oneServerRun, recordedRun } from './report-fixture.ts'

const axeSource = readFileSync(createRequire(import.meta.url).resolve('axe-core'), 'utf8')

/** Run in the page: texts of pictures that are cut off. */
const textOutside = `[...document.querySelectorAll('svg')].flatMap((svg) => {
  const box = svg.getBoundingClientRect()
  if (box.width === 0) return []
  return [...svg.querySelectorAll('text')].filter((text) => {
    const own = text.getBoundingClientRect()
    return own.left < box.left - 1 || own.right > box.right + 1 || own.top < box.top - 1 || own.bottom > box.bottom + 1
  }).map((text) => text.textContent)
})`

/** Run in the page: texts of pictures that lie on each other. The box of a slanted one says nothing about that. */
const textOnText = `[...document.querySelectorAll('svg')].flatMap((svg) => {
  const texts = [...svg.querySelectorAll('text:not([transform*=rotate])')].map((text) => [text.textContent, text.getBoundingClientRect()])
  const common = (a, b, from, to) => Math.min(a[to], b[to]) - Math.max(a[from], b[from])
  return texts.flatMap(([one, a], at) => texts.slice(at + 1)
    .filter(([, b]) => common(a, b, 'left', 'right') > 1 && common(a, b, 'top', 'bottom') > 3)
    .map(([other]) => one + ' on ' + other))
})`

describe('in Chromium', () => {
  let browser: Browser
  let folder = ''
  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'report-page-'))
    await writeFile(join(folder, 'measured.html'), reportPage(measuredRun))
    await writeFile(join(folder, 'bare.html'), reportPage({ ...recordedRun, before: null, after: null, pairs: [] }))
    await writeFile(join(folder, 'one-server.html'), reportPage(oneServerRun))
    browser = await launchChromium()
  })
  afterAll(async () => {
    await browser?.close()
    await rm(folder, { recursive: true, force: true })
  })

  interface Look {
    width: number
    colorScheme: 'light' | 'dark'
    name: string
  }
  const looks: Look[] = ['measured', 'bare'].flatMap((name): Look[] => [
    { name, width: 1440, colorScheme: 'light' },
    { name, width: 390, colorScheme: 'dark' },
    ...variants<Look>({ name, width: 1440, colorScheme: 'dark' }, { name, width: 390, colorScheme: 'light' }),
  ])

  /** Opened as a file, with everything unfolded; what it asks for or complains of is kept. */
  async function open({ width, colorScheme, name }: Look): Promise<{ page: Page; asked: string[]; said: string[] }> {
    // What axe injects is not the page's own: its policy would forbid it.
    const page = await browser.newPage({ viewport: { width, height: 900 }, colorScheme, bypassCSP: true })
    const asked: string[] = []
    const said: string[] = []
    page.on('request', (request) => asked.push(request.url()))
    page.on('console', (message) => said.push(message.text()))
    page.on('pageerror', (error) => said.push(String(error)))
    await page.goto(pathToFileURL(join(folder, `${name}.html`)).href)
    await page.evaluate("for (const one of document.querySelectorAll('details')) one.open = true")
    return { page, asked, said }
  }

  test.each(looks)(
    '$name at $width px, $colorScheme: nothing is wider than the page, and it asks for nothing',
    async (look) => {
      const { page, asked, said } = await open(look)
      const widths = await page.evaluate('[document.documentElement.scrollWidth, document.documentElement.clientWidth]')
      expect(widths).toEqual([look.width, look.width])
      expect(asked).toEqual([pathToFileURL(join(folder, `${look.name}.html`)).href])
      expect(said).toEqual([])
      await page.close()
    },
  )

  test.each(looks.filter(({ name }) => name === 'measured'))(
    '$name at $width px, $colorScheme: everything has a name and can be read',
    async (look) => {
      const { page } = await open(look)
      await page.evaluate(axeSource)
      const { violations } = (await page.evaluate('axe.run()')) as axe.AxeResults
      expect(violations.map(({ id, nodes }) => [id, nodes.slice(0, 3).map(({ html }) => html.slice(0, 200))])).toEqual(
        [],
      )
      await page.close()
    },
  )

  test('the pictures are seen, one at a time, and their text is inside of them', async () => {
    for (const width of [1440, 390]) {
      const { page } = await open({ name: 'measured', width, colorScheme: 'light' })
      // By role and name, as a screen reader finds them.
      for (const name of [
        /^The run, node by node/,
        /^Interruptions of each connection/,
        /^Connectivity/,
        /^Packets refused/,
      ]) {
        const picture = page.getByRole('img', { name })
        expect(await picture.count()).toBe(1)
        expect((await picture.boundingBox())?.height).toBeGreaterThan(100)
      }
      expect(await page.evaluate(textOutside)).toEqual([])
      await page.close()
    }
  })

  test.each([1440, 390])('at %i px, no label lies on another, however often the run was stopped', async (width) => {
    const { page } = await open({ name: 'one-server', width, colorScheme: 'light' })
    expect(await page.locator('svg text:visible', { hasText: 'stopped' }).count()).toBeGreaterThan(0)
    expect(await page.evaluate(textOnText)).toEqual([])
    expect(await page.evaluate(textOutside)).toEqual([])
    await page.close()
  })

  test('the page obeys its own policy: an injected script does not run, its style is applied', async () => {
    const page = await browser.newPage()
    const poisoned = reportPage(recordedRun).replace('<main>', '<main><script>document.title = "run"</script>')
    await writeFile(join(folder, 'poisoned.html'), poisoned)
    await page.goto(pathToFileURL(join(folder, 'poisoned.html')).href)
    expect(await page.title()).toBe(`${recordedRun.plan.cluster}: run ${recordedRun.runId}`)
    expect(await page.evaluate('getComputedStyle(document.body).maxWidth')).toBe('1216px')
    await page.close()
  })

  test.each([1400, 400])('a run as it goes on, at %i px: the page renews itself until the end', async (width) => {
    const at = (count: number, isRunning: boolean) => {
      const journal = recordedRun.journal.slice(0, count)
      const nowMs = isRunning ? Date.parse(journal.at(-1)?.time ?? '') + 1000 : null
      return liveSections({ ...recordedRun, journal, nowMs })
    }
    // The API is down.
    const stopped = recordedRun.journal.findIndex((one) => one.kind === 'checkpoint' && one.stepId === 'stop-servers')
    const server = await servePage(() => livePage(recordedRun, at(stopped + 1, true)))
    const page = await browser.newPage({ viewport: { width, height: 900 } })
    const said: string[] = []
    page.on('console', (message) => said.push(message.text()))
    page.on('pageerror', (error) => said.push(String(error)))
    const changes = page.waitForResponse(`${server.address}/changes`)
    await page.goto(server.address)
    await changes
    await page.getByText('Running', { exact: true }).waitFor()
    expect(await page.locator('svg text', { hasText: 'not ended' }).count()).toBeGreaterThan(0)
    expect(await page.evaluate(textOutside)).toEqual([])
    await page.getByText('Numbers: the run').click()
    server.send(at(recordedRun.journal.length, false))
    await server.close()
    await page.getByText('Finished', { exact: true }).waitFor()
    expect(await page.getByText('Steps in the order in which they started').isVisible()).toBe(true)
    expect(await page.getByText('no longer updated').isVisible()).toBe(false)
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width)
    expect(said).toEqual([])
    await page.close()
  })

  test('on paper: black on white in the dark too, and nothing is cut off at the right', async () => {
    const { page } = await open({ name: 'measured', width: 720, colorScheme: 'dark' })
    await page.emulateMedia({ media: 'print', colorScheme: 'dark' })
    expect(await page.evaluate('getComputedStyle(document.body).backgroundColor')).toBe('rgb(255, 255, 255)')
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(720)
    await page.close()
  })
})
