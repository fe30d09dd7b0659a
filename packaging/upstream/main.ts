/** `npm run upstream -- K3S_CLONE CILIUM_CLONE`: docs/releasing.md#a-new-release-of-cilium-or-k3s */
import { resolve } from 'node:path'
import { InputError } from '../../src/base/errors.ts'
import { check, type Project } from './check.ts'
import { cilium, k3s, ourSources } from './projects.ts'

/** @returns whether we agree with its tags */
function report(clone: string, project: Project): boolean {
  const { name, traits, tested } = project
  // npm runs a script in the package's folder.
  const { problems, changes, fixes, compared } = check(
    resolve(process.env.INIT_CWD ?? '.', clone),
    project,
    ourSources(),
  )
  const print = (title: string, lines: string[]) => console.log([`${name}: ${title}`, ...lines].join('\n  '))
  print(
    problems.length > 0 ? 'correct these:' : `all ${Object.keys(traits).length} entries agree with the tags`,
    problems,
  )
  print(`compared ${tested} with ${compared.join(', ') || 'no later tag'}`, [])
  print(
    changes.length > 0 ? `changed since ${tested}:` : `nothing that we depend on has changed since ${tested}`,
    changes,
  )
  print(
    fixes.length > 0 ? 'fixes in the code that we depend on:' : 'no fix is missing in the code that we depend on',
    fixes,
  )
  return problems.length === 0
}

try {
  const [ofK3s, ofCilium, ...more] = process.argv.slice(2)
  if (ofK3s === undefined || ofCilium === undefined || more.length > 0)
    throw new InputError('expected two folders', { next: 'npm run upstream -- K3S_CLONE CILIUM_CLONE' })
  process.exitCode = [report(ofK3s, k3s), report(ofCilium, cilium)].includes(false) ? 1 : 0
} catch (error) {
  if (!(error instanceof InputError)) throw error
  console.error(`${error.message}\nNext: ${error.context.next}`)
  process.exitCode = 2
}
