import { messageOf } from '../../base/errors.ts'

/**
 * Writes a database's log into the database, so that one file is the backup, and checks it.
 * @returns why K3s could not start from it, or null
 */
export async function checkSqliteFile(path: string): Promise<string | null> {
  const { DatabaseSync } = await import('node:sqlite')
  try {
    using database = new DatabaseSync(path)
    const first = (query: string) => Object.values(database.prepare(query).get() ?? {})[0]
    // The file comes from a node: nothing in its schema may run.
    database.exec('PRAGMA trusted_schema = OFF; PRAGMA ignore_check_constraints = ON; PRAGMA wal_checkpoint(TRUNCATE)')
    const integrity = first('PRAGMA integrity_check(1)')
    if (integrity !== 'ok') return `it is damaged: ${String(integrity).slice(0, 200)}`
    if (first("SELECT type FROM sqlite_schema WHERE name = 'kine'") !== 'table') return "it lacks K3s' table, kine"
    const lacks = (prefix: string) => first(`SELECT 1 FROM kine WHERE name GLOB '${prefix}*' LIMIT 1`) === undefined
    if (lacks('/bootstrap/')) return "it lacks K3s' certificates"
    return lacks('/registry/') ? 'it has no Kubernetes objects' : null
  } catch (error) {
    return `SQLite cannot read it: ${messageOf(error)}`
  }
}
