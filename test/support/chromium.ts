import { existsSync } from 'node:fs'
import { type Browser, chromium } from 'playwright-core'

export const chromiumPlaces = [
  process.env.CHROMIUM ?? [],
  '/usr/bin/chromium',
  '/usr/bin/chromium-browser',
  '/usr/bin/google-chrome',
].flat()

/** The system's own browser; Playwright downloads nothing. */
export function launchChromium(): Promise<Browser> {
  const executablePath = chromiumPlaces.find((path) => existsSync(path))
  if (executablePath === undefined) throw new Error('Chromium is missing. Install it, or name it in CHROMIUM')
  // Root has no sandbox to go into.
  return chromium.launch({ executablePath, args: process.getuid?.() === 0 ? ['--no-sandbox'] : [] })
}
