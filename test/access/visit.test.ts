import { expect, test } from 'vitest'
import { withProgram } from '../../src/access/program/visit.ts'
import { UnreachableError } from '../../src/access/ssh/errors.ts'

test('closing says nothing to a node that never needed the program, or that has gone silent', async () => {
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
  await nodes.close()
  expect(left).toEqual(['used'])
})
