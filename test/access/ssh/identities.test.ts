import { once } from 'node:events'
import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import ssh2 from 'ssh2'
import { expect, test } from 'vitest'
import { KeyRing, offersFor } from '../../../src/access/ssh/identities.ts'
import { keyPair } from './key-pair.ts'

test('with IdentitiesOnly, the agent offers only the named keys', async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'agent-'))
  const [agentSocket, file] = ['s', 'id'].map((name) => join(folder.path, name))
  const [other, named] = [1, 2].map(() => keyPair('ed25519').public)
  const keys = [other, named].map((key) => ssh2.utils.parseKey(key))
  await writeFile(`${file}.pub`, named)
  await using server = createServer((socket) => {
    const protocol = new ssh2.AgentProtocol(false)
    protocol.on('identities', (request) => protocol.getIdentitiesReply(request, keys))
    socket
      .on('error', () => {})
      .pipe(protocol)
      .pipe(socket)
  })
  await once(server.listen(agentSocket), 'listening')
  async function offered(identitiesOnly: boolean) {
    const offers = await offersFor({ user: 'me', agentSocket, identitiesOnly, identityFiles: [file] }, new KeyRing({}))
    const { agent } = await offers[1].method()
    return (await promisify(agent.getIdentities).call(agent)).map((key) => keys.findIndex((one) => one.equals(key)))
  }
  expect([await offered(false), await offered(true)]).toEqual([[0, 1], [1]])
})
