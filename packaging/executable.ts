/**
 * `npm run package`: one file for machines like this one, with Node.js in it. It uses Node's single executable applications:
 * https://nodejs.org/docs/latest-v26.x/api/single-executable-applications.html
 */
import { createHash } from 'node:crypto'
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { build, type Plugin } from 'esbuild'
import { architectures, openBuilds } from '../src/access/program/builds.ts'
import { mustRun } from '../src/base/program.ts'
import { shellFile } from '../src/base/shell-file.ts'

const root = fileURLToPath(new URL('..', import.meta.url))

/** Scripts that run on nodes are files in a clone. Here they become texts in the program. */
const shellFiles: Plugin = {
  name: 'shell-files',
  setup({ onLoad }) {
    onLoad({ filter: /\.ts$/, namespace: 'file' }, ({ path }) => {
      const textOf = (file: string) => JSON.stringify(shellFile(pathToFileURL(path).href, file))
      const text = readFileSync(path, 'utf8').replace(/shellFile\(import\.meta\.url, '([^']+)'\)/g, (_call, file) =>
        textOf(file),
      )
      return { loader: 'ts', contents: text }
    })
  },
}

/** Builds the program into a folder, with its SHA-256 beside it, and returns its path. */
export async function buildExecutable(folder: string): Promise<string> {
  const name = `cni-migrate-${process.platform}-${process.arch}`
  const program = join(folder, name)
  const work = mkdtempSync(join(tmpdir(), 'package-'))
  try {
    await build({
      entryPoints: [join(root, 'packaging/main.ts')],
      outfile: join(work, 'main.cjs'),
      bundle: true,
      minify: true,
      keepNames: true,
      platform: 'node',
      format: 'cjs',
      target: 'node26',
      // ssh2 and pg do without their native parts, and DBOS without its telemetry.
      external: ['cpu-features', '*.node', 'pg-native', '@opentelemetry/*', 'winston*', '@dbos-inc/dbos-enterprise'],
      // What stands beside a clone's files does not stand beside this one.
      define: { 'import.meta.url': 'undefined' },
      logLevel: 'warning',
      plugins: [shellFiles],
    })
    const builds = openBuilds(console.error)
    for (const one of architectures) writeFileSync(join(work, one), await builds(one))
    const settings = {
      assets: Object.fromEntries(architectures.map((one) => [one, join(work, one)])),
      main: join(work, 'main.cjs'),
      output: program,
      disableExperimentalSEAWarning: true,
      useCodeCache: true,
    }
    writeFileSync(join(work, 'sea.json'), JSON.stringify(settings))
    mkdirSync(folder, { recursive: true })
    await mustRun([process.execPath, '--build-sea', join(work, 'sea.json')])
    if (process.platform === 'darwin') await mustRun(['codesign', '--sign', '-', program])
    chmodSync(program, 0o755)
    writeFileSync(`${program}.sha256`, `${createHash('sha256').update(readFileSync(program)).digest('hex')}  ${name}\n`)
    return program
  } finally {
    rmSync(work, { recursive: true })
  }
}

if (import.meta.main) {
  const program = await buildExecutable(join(root, 'dist'))
  const mib = Math.round(readFileSync(program).length / 1024 ** 2)
  console.log(`${program}: ${mib} MiB`)
}
