import { text } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { route } from '../../../src/access/kube/tunnel.ts'
import { UnreachableError } from '../../../src/access/ssh/errors.ts'
import type { Node } from '../../../src/access/ssh/node.ts'
import { aServer, shouting } from './a-server.ts'

const unreachable = (name: string): Node => ({
  ...aServer(name, null),
  run: () => Promise.reject(new UnreachableError(`${name} is silent`)),
})

test('an unreachable server delays only the first connection, and is used again once it answers', async () => {
  await using api = await shouting()
  const back = aServer('s1', api.port)
  const answer = Promise.withResolvers<void>()
  let tries = 0
  const s1: Node = {
    ...back,
    async run(command) {
      tries += 1
      if (tries === 1) throw new UnreachableError('s1: no answer in 10 s')
      await answer.promise
      return await back.run(command)
    },
  }
  const asked: string[] = []
  const servers = [s1, aServer('s2', api.port)].map((server) => ({
    ...server,
    connect(host: string, port: number) {
      asked.push(server.name)
      return server.connect(host, port)
    },
  }))
  const { open, rotate } = route(servers)
  const openAndTurn = async () => {
    const { stream } = await open()
    stream.destroy()
    rotate()
  }
  for (let at = 0; at < 3; at++) await openAndTurn()
  expect(asked).toEqual(['s2', 's2', 's2'])
  answer.resolve()
  await expect
    .poll(async () => {
      await openAndTurn()
      return asked
    })
    .toContain('s1')
  expect(tries).toBe(2)
})

test('a server whose connection hangs does not keep the next one from being asked', async () => {
  await using api = await shouting()
  const hanging: Node = { ...aServer('s1', null), run: () => new Promise(() => {}) }
  const { stream } = await route([hanging, aServer('s2', api.port)]).open()
  stream.write('hello')
  expect(await text(stream)).toBe('HELLO')
})

test('when no server can be reached, all are tried and the error names each', async () => {
  const { open } = route([unreachable('s1'), unreachable('s2')])
  for (let at = 0; at < 2; at++)
    await expect(open()).rejects.toThrow(
      'the Kubernetes API does not answer on any server (s1: s1 is silent; s2: s2 is silent)',
    )
})
