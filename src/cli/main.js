#!/usr/bin/env node
// JavaScript: for a first file in TypeScript, Node.js loads its compiler at each start, which takes 60 ms.
// Node.js 12 must be able to read this file, to say that it is too old: no `?.`, no `??`, no top-level await, no new named import.
import { existsSync } from 'node:fs'
import nodeModule from 'node:module'
import { homedir } from 'node:os'
import { join } from 'node:path'

const needed = 26

if (Number.parseInt(process.versions.node, 10) < needed) {
  const isClone = existsSync(new URL('start.ts', import.meta.url))
  const next = isClone
    ? 'npm ci installs it. Then: npm run -s migrate -- --help'
    : 'Install a newer one from https://nodejs.org/en/download, and put it first on your PATH'
  process.stderr.write(
    `error: migrate needs Node.js ${needed} or later, and ${process.execPath} is ${process.versions.node}\n  next: ${next}\n`,
  )
  process.exitCode = 2
} else {
  // Saves half of the time to start. It has code, so nobody else may write there: not in /tmp, the default, and for root not in
  // the home of the user who called sudo.
  const { getuid = () => -1 } = process
  const home = getuid() === 0 ? '/root' : homedir()
  nodeModule.enableCompileCache(process.env.NODE_COMPILE_CACHE || join(home, '.cache', 'cni-migrate'))

  // Loaded now, so that the cache is used for it. Until it has ended, the exit code is that of Node's own unsettled await.
  let hasEnded = false
  process.on('exit', (code) => {
    if (!hasEnded && code === 0) process.exitCode = 13
  })
  void import('./start.ts').then(async ({ start }) => {
    await start(process.argv.slice(2))
    hasEnded = true
  })
}
