import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { brotliDecompressSync } from 'node:zlib'
import { migrate } from '../../src/cli/root-command.ts'
import { loadInventory, openInventory } from '../../src/inventory/load.ts'

const folder = fileURLToPath(new URL('../fixtures/stored', import.meta.url))

/** The releases of which there are samples. test/fixtures/stored/README.md */
export const releases = readdirSync(folder).flatMap((name) => /^(.*)\.tar\.br$/.exec(name)?.[1] ?? [])

/** A copy of what a release stored. */
export function unpack(release: string) {
  const dir = mkdtempSync(join(tmpdir(), 'stored-'))
  const input = brotliDecompressSync(readFileSync(join(folder, `${release}.tar.br`)))
  execFileSync('tar', ['-x', '--no-same-owner', '-f', '-', '-C', dir], { input })
  execFileSync('chmod', ['-R', 'u+w,go-w', dir])
  const path = (name: string) => join(dir, name)
  return {
    path,
    inventory: () => loadInventory(path('inventory.yaml'), { checkFiles: false }),
    opened: () => openInventory(path('inventory.yaml'), { checkFiles: false }),
    cluster: readdirSync(path('finished'))[0] ?? '',
    /** The state folder of the run before its end. */
    unfinished: existsSync(path('trial')) ? 'trial' : 'killed',
    /** For commands that contact no node. */
    migrate: (...args: string[]) => typed([...args, '-i', path('inventory.yaml')]),
    [Symbol.dispose]: () => rmSync(dir, { recursive: true }),
  }
}

/** In this process: starting one for each command would take a minute. */
export async function typed(args: string[]) {
  const printed = { stdout: '', stderr: '' }
  const writes = { stdout: process.stdout.write, stderr: process.stderr.write }
  for (const name of ['stdout', 'stderr'] as const) {
    process[name].write = (part: unknown) => {
      printed[name] += part
      return true
    }
  }
  try {
    const code = await migrate(args)
    return { code, ...printed }
  } finally {
    process.stdout.write = writes.stdout
    process.stderr.write = writes.stderr
    process.exitCode = undefined
  }
}
