import { globSync, readFileSync } from 'node:fs'

const literal = String.raw`('[^'\n]+'|"[^"\n]+"|\x60[^\x60\n]+\x60)`
/** The ways in which checks name their findings. */
const places = [
  String.raw`\b(?:about|judge)\(\s*`,
  String.raw`\babout\([^'"\x60\n]*\? `,
  String.raw`\babout\([^\n]*\? [^\n]* : `,
  String.raw`\bconst \w*[tT]itle =\s*`,
  String.raw`\bonEachNode\(\s*facts,\s*'\w+',\s*`,
  String.raw`\borFine\(\w+, `,
  String.raw`\blevel: '\w+',\s*title: `,
]

/** The titles in the source of all checks, with `*` for what is filled in. */
export function titlesIn(root: string): string[] {
  const found = globSync('{src,runbooks}/**/*.ts', { cwd: root })
    .map((file) => readFileSync(`${root}/${file}`, 'utf8'))
    .filter((source) => /\bFinding\b|finding\.ts/.test(source))
    .flatMap((source) => {
      const named = [...source.matchAll(/\babout\((\w+)[,)]/g)].map(([, name]) => String.raw`\bconst ${name} =\s*`)
      const patterns = [...places, ...named].map((before) => before + literal)
      return [...patterns, String.raw`title: ${literal},\s*look:`].flatMap((pattern) =>
        [...source.matchAll(new RegExp(pattern, 'g'))].map(([, quoted = '']) => quoted.slice(1, -1)),
      )
    })
  return [...new Set(found.map((title) => title.replaceAll(/\$\{[^}]*\}/g, '*')))]
}
