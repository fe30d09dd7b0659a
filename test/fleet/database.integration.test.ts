import { expect, test } from 'vitest'
import { poolOf } from '../../src/fleet/database.ts'

test('a socket file that is gone is an error after which DBOS waits', async () => {
  const pool = poolOf(`postgres://me@localhost/none?host=/nonexistent`, {})
  await expect(pool.query('select')).rejects.toMatchObject({ code: 'ECONNRESET', syscall: 'connect' })
  await pool.end()
})
