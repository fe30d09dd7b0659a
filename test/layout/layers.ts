import { join } from 'node:path/posix'

/** Top first. A file may use its own layer and those below it: docs/code.md */
export const layers = [
  'src/cli/',
  'src/fleet/',
  'src/index.ts',
  'src/api/',
  'src/lab/',
  'src/report/',
  'src/run/',
  'runbooks/',
  'src/library/',
  'src/evidence/',
  'src/collect/',
  'src/rollback/',
  'src/moves/',
  'src/traffic/',
  'src/changes/',
  'src/cluster/',
  'src/model/',
  'src/inventory/',
  'src/access/',
  'src/engine/',
  'src/base/',
]

/** What is installed beside the code, and imports nothing. */
const data = ['package.json', 'docs/', 'inventory/', 'schema/']

/** Any layer may start the program as another process, as a lab does. That loads none of its code here. */
const executable = 'src/cli/main.js'

/** All that our runbooks may use, besides each other: what `cni-migrate` and `cni-migrate/steps` give to everyone. */
const publicLibrary = ['src/library/authoring.ts', 'src/library/steps.ts']

/** The fleet reaches clusters through the library alone. Beside it: who the person is, how their files are read, and how texts and pages look. */
const forFleet = [
  'src/fleet/',
  'src/index.ts',
  'src/base/files/',
  'src/base/cached.ts',
  'src/base/duration.ts',
  'src/base/user.ts',
  'src/inventory/problems.ts',
  'src/engine/own-file.ts',
  'src/base/visible.ts',
  'src/report/table.ts',
  'src/report/html/frame.ts',
  'src/report/html/html.ts',
]

/**
 * Relative paths in quotes, and those that a shell script includes. That is more than a tool for imports sees: also
 * `declare module`, and the scripts that are read to be sent to nodes.
 */
const reference = /(?:['"]|^ *\. |\$\(cat )(\.\.?\/[\w./-]+\.\w+)/gm

const layerOf = (path: string): number => layers.findIndex((layer) => path.startsWith(layer))

function problemOf(file: string, used: string): string | null {
  if (file.startsWith('runbooks/'))
    return used.startsWith('runbooks/') || publicLibrary.includes(used) ? null : 'is not the public library'
  if (file.startsWith('src/fleet/'))
    return forFleet.some((start) => used.startsWith(start)) ? null : 'is not the public library'
  if (used === executable || data.some((start) => used.startsWith(start))) return null
  if (layerOf(used) < 0) return 'is no part of the product'
  if (/^src\/(moves|rollback)\//.test(file) && used.startsWith('src/traffic/judge/'))
    return 'is behind the check: use src/traffic/check.ts'
  return layerOf(used) < layerOf(file) ? 'is in a higher layer' : null
}

/** One line for each use that breaks the rule. `file` is relative to the repository. */
export function brokenRules(file: string, text: string): string[] {
  if (layerOf(file) < 0) return [`${file} is in no layer`]
  return [...text.matchAll(reference)].flatMap((match) => {
    const used = join(file, '..', match[1])
    const problem = problemOf(file, used)
    return problem === null ? [] : `${file}:${text.slice(0, match.index).split('\n').length}: ${used} ${problem}`
  })
}

/**
 * One circle of imports for each that a walk closes. Biome finds those of values, and not those through types.
 * @param texts by paths relative to the repository
 * @param partOf what counts as one, such as a file's folder
 */
export function circles(texts: ReadonlyMap<string, string>, partOf = (file: string) => file): string[][] {
  const uses = new Map<string, Set<string>>()
  for (const [file, text] of texts)
    for (const [, used] of text.matchAll(/\bfrom '(\.[^']+)'$/gm))
      uses.getOrInsert(partOf(file), new Set()).add(partOf(join(file, '..', used)))
  const found: string[][] = []
  const walked = new Set<string>()
  function walk(file: string, above: readonly string[]): void {
    if (above.includes(file)) found.push(above.slice(above.indexOf(file)))
    if (walked.has(file)) return
    walked.add(file)
    for (const used of uses.get(file) ?? []) if (used !== file) walk(used, [...above, file])
  }
  for (const file of uses.keys()) walk(file, [])
  return found
}

/** The circles between folders that have the same parent. A folder counts with all that is below it. */
export function siblingCircles(texts: ReadonlyMap<string, string>): string[][] {
  const depthOf = (path: string) => path.split('/').length
  const depths = Array.from({ length: Math.max(...texts.keys().map(depthOf)) - 1 }, (_, index) => index + 1)
  return depths.flatMap((depth) => {
    const start = (file: string, parts: number) => file.split('/').slice(0, parts).join('/')
    const inFolders = [...texts].filter(([file]) => depthOf(file) > depth)
    const families = Map.groupBy(inFolders, ([file]) => start(file, depth - 1))
    return [...families.values()].flatMap((files) => circles(new Map(files), (file) => start(file, depth)))
  })
}
