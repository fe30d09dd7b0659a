/**
 * Measures how long `migrate --help` takes, from a clone and as one program, beside Node.js with nothing to do
 * (docs/measurements.md). Run it with: npm run bench:start
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buildExecutable } from '../packaging/executable.ts'
import { mustRun } from '../src/base/program.ts'
import { sideBySide } from './support/side-by-side.ts'

const folder = mkdtempSync(join(tmpdir(), 'bench-'))
try {
  const program = await buildExecutable(folder)
  const node = { name: 'node -e 0', run: () => mustRun([process.execPath, '-e', '0']), most: 2 }
  const clone = join(import.meta.dirname, '../src/cli/main.js')
  await sideBySide(
    'migrate --help, from a clone',
    { name: 'migrate', run: () => mustRun([process.execPath, clone, '--help']) },
    [node],
    { times: 21 },
  )
  await sideBySide(
    'migrate --help, as one program',
    { name: 'migrate', run: () => mustRun([program, '--help']) },
    [node],
    { times: 21 },
  )
} finally {
  rmSync(folder, { recursive: true })
}
