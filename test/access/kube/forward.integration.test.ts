import { existsSync, readFileSync, statSync } from 'node:fs'
import { connect } from 'node:net'
import { dirname } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { KubeUnreachableError } from '../../../src/access/kube/errors.ts'
import { withKubeconfig } from '../../../src/access/kube/forward.ts'
import { aServer, shouting } from './a-server.ts'

interface Kubeconfig {
  clusters: [{ cluster: { server: string; 'certificate-authority-data': string } }]
  users: [{ user: { 'client-key-data': string } }]
}
const read = (path: string) => parse(readFileSync(path, 'utf8')) as Kubeconfig
const portOf = (path: string) => Number(new URL(read(path).clusters[0].cluster.server).port)

async function say(port: number, words: string): Promise<string> {
  const socket = connect(port, '127.0.0.1')
  socket.write(words)
  return await text(socket)
}

test('while a program runs, the kubeconfig leads to the API of a server that answers', async () => {
  await using api = await shouting()
  const servers = [aServer('s1', null), aServer('s2', api.port)]
  let seen = { file: '', port: 0 }
  const said = await withKubeconfig(servers, async (file) => {
    seen = { file, port: portOf(file) }
    const { clusters, users } = read(file)
    expect(new URL(clusters[0].cluster.server).hostname).toBe('127.0.0.1')
    expect(atob(clusters[0].cluster['certificate-authority-data'])).toBe('the CA')
    expect(atob(users[0].user['client-key-data'])).toBe('the key')
    expect(statSync(file).mode & 0o777).toBe(0o600)
    expect(statSync(dirname(file)).mode & 0o777).toBe(0o700)
    return await Promise.all([say(seen.port, 'hello'), say(seen.port, 'again')])
  })
  expect(said).toEqual(['HELLO', 'AGAIN'])
  expect(existsSync(dirname(seen.file))).toBe(false)
  await expect(say(seen.port, 'anybody?')).rejects.toThrow('ECONNREFUSED')
})

test('after a failure, the key is deleted and the port is closed, also with an open connection', async () => {
  await using api = await shouting()
  let file = ''
  let ended: Promise<unknown> = Promise.resolve()
  const work = withKubeconfig([aServer('s1', api.port)], async (path) => {
    file = path
    const socket = connect(portOf(path), '127.0.0.1')
    ended = new Promise((resolve) => socket.once('close', resolve))
    await new Promise((resolve) => socket.once('connect', resolve))
    throw new Error('it went wrong')
  })
  await expect(work).rejects.toThrow('it went wrong')
  await ended
  expect(existsSync(dirname(file))).toBe(false)
})

test('the error for an invalid kubeconfig contains nothing of its text', async () => {
  const server = aServer('s1', null, (text) => text.replace('client-key-data', '\u0000'))
  const work = withKubeconfig([server], async () => expect.unreachable())
  await expect(work).rejects.toThrow(
    /^the Kubernetes API does not answer on any server \(s1: \S+ is not a valid kubeconfig\)$/,
  )
})

test('when no server answers, the program is not started and the error has the reason for each', async () => {
  const work = withKubeconfig([aServer('s1', null), aServer('s2', null)], async () => expect.unreachable())
  await expect(work).rejects.toThrow(KubeUnreachableError)
  await expect(work).rejects.toThrow('s1: Connection refused; s2: Connection refused')
})
