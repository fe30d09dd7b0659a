import { mustWrite, script } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { allEnded } from '../../engine/all-ended.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { checkSqliteFile } from './sqlite-file.ts'
import { copyToken, requireToken } from './token.ts'

// Recent changes are in state.db-wal, so a copy of state.db alone is no backup. K3s brings no sqlite3.

const database = '/var/lib/rancher/k3s/server/db/state.db'
const copies = '/var/lib/rancher/k3s/server/db/cni-migrate-copy'
const copyScript = shellFile(import.meta.url, './copy-sqlite.sh')

type Backup = { atCommit?: true }
const folderOf = ({ atCommit }: Backup): string => (atCommit ? 'snapshot-at-commit' : 'snapshot')

/** Copies SQLite's database to this machine while K3s runs, with the server token. */
export const sqliteBackup: Operation<Facts, World, Backup, Backup> = {
  name: 'sqlite.backup',
  reads: [],
  diff: (_facts, _target, backup) => ({ ...backup }),
  predict: (facts) => facts,
  fingerprint: () => database,
  render: () => ({
    summary: `copy ${database} while K3s runs`,
    notes: ['check the copy, and keep it and the server token in the folder of the run on this machine'],
  }),
  async apply(world, target, change, task) {
    const node = world.nodes.get(target)
    const folder = await copyOnServer(world, target, task)
    const fetch = (name: string) =>
      world.backups.fetch(target, `${folderOf(change)}/${name}`, node, `${folder}/${name}`, (amount) =>
        task.say(`copying ${name}: ${amount}`, true),
      )
    task.say('copying state.db and its log to this machine')
    await allEnded(['state.db', 'state.db-wal'].map(fetch))
    await removeCopies(world, target)
    await copyToken(world, target)
  },
  async verify(world, target, change, task) {
    task.say('checking the copy')
    const problem = await checkSqliteFile(world.backups.pathOf(target, `${folderOf(change)}/state.db`))
    if (problem !== null)
      throw new FailedError(`the copy of ${database} is not a usable backup: ${problem}`, {
        host: target,
        next: `if a second copy fails too, look for errors of the disk or the database on ${target}: journalctl -k; journalctl -u 'k3s*'`,
      })
    await requireToken(world, target)
  },
  undo: { how: 'remove a copy that is left on the server. The backup on this machine is kept', run: removeCopies },
}

/** @returns the folder of a consistent copy */
async function copyOnServer(world: World, target: string, task: TaskContext): Promise<string> {
  let name = ''
  await waitFor(world, task, 'a consistent copy of the database', async () => {
    const command = script('copy-sqlite', copyScript, [database, copies])
    const { stdout } = await mustWrite(world.nodes.get(target), command, task.remainingMs())
    name = stdout.trim()
    if (name === 'again')
      return 'SQLite began a new write-ahead log during the copy. The copy is more likely to succeed if you pause the programs that write most to the API'
    if (/^[A-Za-z0-9]{6}$/.test(name)) return null
    throw new FailedError(`${target}: unexpected output of the copy of ${database}`, { host: target })
  })
  return `${copies}/${name}`
}

async function removeCopies(world: World, target: string): Promise<void> {
  await mustWrite(world.nodes.get(target), ['rm', '-rf', '--', copies], 60_000)
}
