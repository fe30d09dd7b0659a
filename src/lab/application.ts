import { existsSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { isSea } from 'node:sea'
import { fileURLToPath } from 'node:url'
import { InputError } from '../base/errors.ts'

export interface Application {
  /** Folders and files of this program that the nodes can read: [path here, path in the node]. */
  binds: [string, string][]
  /** Path of the program behind `migrate`. */
  commandLine: string
}

const onlyInClones = () =>
  new InputError('this program comes without the practice cluster', {
    next: 'use a clone: git clone, npm ci, npm run -s migrate -- lab up',
  })

/** @throws InputError in the single file that `npm run package` makes: nothing else lies beside it */
function ownFile(): string {
  if (!isSea()) return fileURLToPath(import.meta.url)
  throw onlyInClones()
}

function projectRoot(): string {
  let root = dirname(ownFile())
  while (!existsSync(join(root, 'package.json'))) root = dirname(root)
  return root
}

export function application(): Application {
  const root = projectRoot()
  const binds: [string, string][] = [
    [root, '/usr/lib/migrate-lab/app'],
    [process.execPath, '/usr/lib/migrate-lab/bin/node'],
  ]
  // npm installs a package next to its dependencies, and Node looks for them in the folders above.
  const parent = dirname(root)
  if (parent.endsWith('/node_modules')) binds.push([parent, '/usr/lib/migrate-lab/node_modules'])
  return { binds, commandLine: join(dirname(ownFile()), '..', 'cli', 'main.js') }
}

/** The inventory whose Cilium a lab gets, unless another one is named. */
export const exampleInventory = (): string => join(projectRoot(), 'inventory/example.yaml')

/**
 * The text of /usr/local/bin/k3s on the nodes: a stand-in, unless `lab up` gets a real K3s.
 * @throws InputError in an installed package, which does not contain the stand-in
 */
export function standinK3s(): string {
  const file = join(projectRoot(), 'standin/k3s.sh')
  if (existsSync(file)) return readFileSync(file, 'utf8')
  throw onlyInClones()
}
