import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { down, type Lab, power, up } from '../../src/lab/lab.ts'

// Machines with a real sshd, sudo and systemd; K3s is not needed.
const name = 'ssh'
let lab: Lab
beforeAll(async () => {
  lab = await up({ name, servers: 2, agents: 0, cluster: false })
})
afterAll(() => down(name))

async function drill(what: string, node = 's1') {
  const program = join(import.meta.dirname, 'support/ssh-drill.ts')
  const { code, stdout, stderr } = await lab.run([process.execPath, program, lab.inventoryFile, what, node])
  if (code !== 0) throw new Error(`${what} ended with ${code}: ${stderr}`)
  return JSON.parse(stdout)
}

test('two hundred commands run at once over one connection, and each gets its own output', async () => {
  expect(await drill('many')).toEqual({ wrong: 0 })
})

describe('becoming root', () => {
  test.each([
    ['root', 0],
    ['operator', 0],
    ['operatorpw', 1],
  ])('as %s', async (user, questions) => {
    const result = await drill(`sudo:${user}`)
    expect(result).toMatchObject({ stdout: '0\npayload\n', uids: ['0\n', '0\n'], written: true, leaked: false })
    expect(result.shadowMode).toBe(0o640)
    expect(result.asked).toHaveLength(questions)
  })
})

test.each(['root', 'operator', 'operatorpw'])(
  'a command of %s whose connection is lost runs to its end on the node',
  async (user) => {
    expect(await drill(`cut:${user}`)).toEqual({ kind: 'unknown', stdout: 'ended\nbegun\nended\n' })
  },
)

test('after a power cut during a command, its outcome is unknown', async () => {
  const running = drill('power-cut', 's2')
  await expect.poll(async () => (await lab.exec('s2', ['ls', '/root'])).stdout.trim()).toContain('begun')
  await power(name, 's2', 'off')
  expect(await running).toEqual({ kind: 'unknown' })
  await power(name, 's2', 'on')
})

test('one of four that want the lock of a node gets it', async () => {
  expect(await drill('lock')).toEqual({ taken: 1, after: null })
})

test('a unit on the node probes twice a second, and leaves nothing', async () => {
  const result = await drill('probe')
  expect(result).toMatchObject({ outcomes: expect.arrayContaining(['ok', 'refused']), broken: 0, left: '' })
  // A busy node leaves rounds out.
  expect(result.gapsMs).toContainEqual(expect.toSatisfy((ms) => Math.abs(ms - 500) < 150))
})
