/** The list of all rules. As a program, it writes that list alone: everything else that is generated imports it. */
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

const src = fileURLToPath(new URL('../../src/', import.meta.url))

export function catalogueText(): string {
  const lines = globSync('*/**/*.ts', { cwd: src })
    .sort()
    .flatMap((file) => {
      const text = readFileSync(src + file, 'utf8')
      if (!text.includes('model/rules/rule.ts')) return []
      const names = [...text.matchAll(/^export const (\w+): Rule = /gm)].map(([, name]) => name)
      return names.length === 0 ? [] : `export { ${names.sort().join(', ')} } from '../${file}'\n`
    })
  return `// Every rule. npm run schema writes this file.\n${lines.join('')}`
}

if (import.meta.main) writeFileSync(`${src}library/catalogue.ts`, catalogueText())
