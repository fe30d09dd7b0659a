/**
 * `npm run program`: builds the nodes' program, and writes its digests.
 * With `pack`: puts both builds where `npm pack` finds them. It fails if they have other digests.
 */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { architectures, compile, openBuilds, programDigests, sourceFolder } from '../src/access/program/builds.ts'

if (process.argv[2] === 'pack') {
  const [folder, builds] = [join(sourceFolder(), 'builds'), openBuilds(console.error)]
  rmSync(folder, { recursive: true, force: true })
  mkdirSync(folder)
  for (const one of architectures) writeFileSync(join(folder, `${programDigests[one]}.gz`), await builds(one))
} else {
  const digests: Record<string, string> = {}
  for (const one of architectures) digests[one] = await compile(one, console.error)
  writeFileSync(new URL('../src/access/program/digests.json', import.meta.url), `${JSON.stringify(digests, null, 2)}\n`)
}
