import { expect, onTestFinished, test, vi } from 'vitest'
import { withProgram } from '../../src/access/program/visit.ts'
import { UnreachableError } from '../../src/access/ssh/errors.ts'

test.each([
  ['goes', ['unused', 'used']],
  ['stays', []],
])(
  'closing says nothing to a node that was never asked, or has gone silent: the program %s',
  async (program, expected) => {
    const left: string[] = []
    const get = (name: string) => ({
      name,
      async run({ argv, stdin }) {
        if (stdin?.startsWith('# leave')) left.push(name)
        if (argv[0] === 'later' && name === 'down') throw new UnreachableError('no route', { host: name })
        return { kind: argv[0] === 'later' && name === 'cut' ? 'unknown' : 'exited', code: 0 }
      },
    })
    const names = ['unused', 'used', 'down', 'cut']
    const nodes = withProgram({ names, get, close: async () => {} }, () => Promise.reject())
    for (const name of names) {
      await nodes.get(name).run({ argv: ['first'], needsProgram: name !== 'unused' })
      await Promise.allSettled([nodes.get(name).run({ argv: ['later'] })])
    }
    nodes.get('never asked')
    await nodes.close(program)
    expect(left).toEqual(expected)
  },
)

test('the time of uploads is counted once, also when they overlap', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const takesMs = { quick: 40_000, slow: 100_000 }
  const have = new Set<string>()
  const get = (name: string) => ({
    name,
    async run({ sends }) {
      if (sends) await new Promise((resolve) => setTimeout(resolve, takesMs[name])).then(() => have.add(name))
      return { kind: 'exited', code: have.has(name) ? 0 : 97, stdout: 'x86_64' }
    },
  })
  const nodes = withProgram({ names: Object.keys(takesMs), get }, async () => new Uint8Array())
  for (const name of nodes.names) void nodes.get(name).run({ argv: ['ask'], needsProgram: true })
  await vi.advanceTimersByTimeAsync(70_000)
  expect(nodes.programSendingMs()).toBe(70_000)
  await vi.advanceTimersByTimeAsync(70_000)
  expect(nodes.programSendingMs()).toBe(100_000)
})
