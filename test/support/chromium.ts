import { existsSync } from 'node:fs'
import { type Browser, chromium } from 'playwright-core'
import { canRunNodes, installMissing } from '../../src/lab/host.ts'

const places = [
  process.env.CHROMIUM ?? [],
  '/usr/bin/chromium',
  '/usr/bin/chromium-browser',
  '/usr/bin/google-chrome',
].flat()
const found = () => places.find((path) => existsSync(path))

/** Only on a person's machine, and only if the tests can't install it. */
export const lacksChromium = found() === undefined && !canRunNodes() && !process.env.CI

export const installChromium = () =>
  installMissing([['chromium', places.join('|')]], 'pages are tested in it', console.log)

/** The system's own browser; Playwright downloads nothing. */
export function launchChromium(): Promise<Browser> {
  const executablePath = found()
  if (executablePath === undefined) throw new Error('Chromium is missing. Install it, or name it in CHROMIUM')
  // Root has no sandbox to go into.
  return chromium.launch({ executablePath, args: process.getuid?.() === 0 ? ['--no-sandbox'] : [] })
}
