import { hash } from 'node:crypto'
import { mustRun } from '../../src/base/program.ts'
import { root } from './catalog.ts'

/** The slow tests run as root, often in a clone that belongs to another user. */
const git = async (...words: string[]): Promise<string> =>
  (await mustRun(['git', '--no-optional-locks', '-c', 'safe.directory=*', ...words], { cwd: root })).trim()

/** The commit under test, with `-dirty` if files differ from it. The results of earlier runs are no difference. */
export async function commitNow(): Promise<string> {
  const results = [':(exclude)bench/gate/results', ':(exclude)test/slow/record.json']
  const changed = await git('status', '--porcelain', '--untracked-files=no', '--', '.', ...results)
  return `${await git('rev-parse', '--short=8', 'HEAD')}${changed === '' ? '' : '-dirty'}`
}

/** That commit, and those that lead from it to HEAD. */
export async function commitsSince(commit: string): Promise<string[]> {
  const first = await git('rev-parse', '--verify', '--end-of-options', `${commit}^{commit}`)
  const later = await git('rev-list', '--ancestry-path', `${first}..HEAD`)
  return [first, ...later.split('\n').filter((line) => line !== '')]
}

/** A digest of the product's committed code. Tests, docs, and what the product says of its tests do not change it. */
export async function codeNow(): Promise<string> {
  const files = await git('ls-tree', '-r', 'HEAD', '--', 'src', 'runbooks', 'node-program', 'package-lock.json')
  const own = files.split('\n').filter((line) => !line.endsWith('src/cluster/cilium/tested.json'))
  return hash('sha256', own.join('\n')).slice(0, 12)
}
