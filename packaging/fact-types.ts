/**
 * Completes the built type of facts. Each family adds itself with `declare module`, which counts only in a file that is imported.
 * The compiler leaves those imports out of its declarations. Part of `npm run build`.
 */
import { appendFileSync, globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const cwd = join(import.meta.dirname, '../dist/src')
const families = globSync('**/*.d.ts', { cwd }).filter((file) =>
  /^declare module '.*\/facts\/facts\.[jt]s'/m.test(readFileSync(join(cwd, file), 'utf8')),
)
const imports = families.sort().map((file) => `import '../../${file.replace(/\.d\.ts$/, '.js')}';\n`)
appendFileSync(join(cwd, 'model/facts/facts.d.ts'), imports.join(''))
