import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, describe, expect, test } from 'vitest'
import type { Command } from '../../../src/access/ssh/node.ts'
import { SudoPasswords } from '../../../src/access/ssh/sudo.ts'
import { neverMs } from '../../support/never.ts'
import { type FakeSshd, fakeSshd, nodeOn, type TestNode } from './fake-sshd.ts'

/**
 * Behaves as sudo does. With -S it reads the password byte by byte from stdin, up to three times, if one is needed. With a
 * ticket it reads nothing, unless -k is given. Every attempt is recorded.
 */
const sudo = (need: 'password' | 'nopasswd' | 'ticket' | 'forbidden', required = 'a password') => `#!/bin/sh
need=${need} S=0 n=0 k=0
while [ "$1" != -- ]; do
  case $1 in -S) S=1 ;; -n) n=1 ;; -k) k=1 ;; -p) shift ;; esac
  shift
done
shift
echo "sudo: unable to resolve host" >&2
[ $need = ticket ] && { [ $k = 1 ] && need=password || need=nopasswd; }
[ $need = forbidden ] && { echo "alice is not allowed to run sudo" >&2; exit 1; }
if [ $need = password ]; then
  [ $n = 1 ] && { echo "sudo: ${required} is required" >&2; exit 1; }
  [ $S = 1 ] || exit 1
  for try in 1 2 3; do
    IFS= read -r given || { echo "sudo: no password was provided" >&2; exit 1; }
    echo "$given" >> "$ATTEMPTS"
    [ "$given" = "correct horse" ] && break
    [ $try = 3 ] && exit 1
    echo "Sorry, try again." >&2
  done
fi
exec "$@"
`

const servers: FakeSshd[] = []
const nodes: TestNode[] = []
afterEach(async () => {
  for (const node of nodes.splice(0)) node.close()
  for (const server of servers.splice(0)) await server.stop()
})

async function nodeWith(need: Parameters<typeof sudo>[0], answers: string[] = []) {
  const env = { ...process.env }
  const server = await fakeSshd({ env })
  servers.push(server)
  const bin = join(server.folder, 'bin')
  mkdirSync(bin)
  writeFileSync(join(bin, 'sudo'), sudo(need))
  chmodSync(join(bin, 'sudo'), 0o755)
  const attempts = join(server.folder, 'attempts')
  writeFileSync(attempts, '')
  Object.assign(env, { PATH: `${bin}:${env.PATH}`, ATTEMPTS: attempts })
  const node = nodeOn(server, { user: 'alice' }, answers)
  nodes.push(node)
  return { node, server, attempts: () => readFileSync(attempts, 'utf8').split('\n').filter(Boolean) }
}

const cat: Command = { argv: ['cat'], mode: 'read', stdin: 'payload\n', timeoutMs: neverMs }

describe('becoming root', () => {
  test('without a password: nobody is asked, and the command gets only its own input', async () => {
    const { node } = await nodeWith('nopasswd')
    expect(await node.run(cat)).toMatchObject({ stdout: 'payload\n', stderr: '' })
    expect(node.asked).toEqual([])
  })

  test('with a password: it is asked for once, and is never in an input, argument or output of a command', async () => {
    const { node, server } = await nodeWith('password', ['correct horse'])
    for (let i = 0; i < 3; i++) expect(await node.run(cat)).toMatchObject({ stdout: 'payload\n', stderr: '' })
    expect(node.asked).toEqual([expect.stringMatching(/alice for n1 and every other node that asks/)])
    expect(server.seen.join('\n')).not.toContain('correct horse')
  })

  test('sudo-rs asks in other words', async () => {
    const { node, server } = await nodeWith('password', ['correct horse'])
    writeFileSync(join(server.folder, 'bin/sudo'), sudo('password', 'interactive authentication'))
    expect(await node.run(cat)).toMatchObject({ stdout: 'payload\n', stderr: '' })
  })

  test('when sudo stops asking for the password, the command does not get it as input', async () => {
    const { node, server } = await nodeWith('password', ['correct horse'])
    await node.run(cat)
    writeFileSync(join(server.folder, 'bin/sudo'), sudo('nopasswd'))
    expect(await node.run(cat)).toMatchObject({ stdout: 'payload\n' })
  })

  test('it makes no difference whether sudo remembers the last password', async () => {
    const { node } = await nodeWith('ticket')
    expect(await node.run(cat)).toMatchObject({ stdout: 'payload\n' })
  })

  test('a wrong password costs one attempt, and the operator is asked again', async () => {
    const { node, attempts } = await nodeWith('password', ['wrong', 'correct horse'])
    expect(await node.run(cat)).toMatchObject({ stdout: 'payload\n' })
    expect(attempts().slice(0, 2)).toEqual(['wrong', 'correct horse'])
    expect(node.asked[1]).toMatch(/n1 refused that password/)
  })

  test('after three wrong passwords the command does not run', async () => {
    const { node, attempts } = await nodeWith('password', ['a', 'b', 'c', 'd'])
    await expect(node.run(cat)).rejects.toThrow(/sudo refused 3 passwords of alice/)
    expect(attempts()).toEqual(['a', 'b', 'c'])
  })

  test('for a user without sudo rights, the error has the words of sudo', async () => {
    const { node } = await nodeWith('forbidden')
    await expect(node.run(cat)).rejects.toThrow(/alice cannot become root: .*not allowed to run sudo/s)
  })
})

describe('the passwords of a run', () => {
  const passwords = (answers: string[]) => {
    const asked: string[] = []
    const secrets = {
      async ask(prompt: string) {
        asked.push(prompt)
        return answers.shift() ?? ''
      },
    }
    return { asked, book: new SudoPasswords(secrets) }
  }

  test('one user on many nodes is asked once, and once more after a wrong password', async () => {
    const { asked, book } = passwords(['wrong', 'right'])
    const check = async (password: string) => password === 'right'
    const all = await Promise.all(['n1', 'n2', 'n3'].map((node) => book.obtain('alice', node, check)))
    expect(all).toEqual(['right', 'right', 'right'])
    expect(asked).toHaveLength(2)
  })

  test('a password that one node accepts and another refuses: the error names both nodes', async () => {
    const { book } = passwords(['right'])
    await book.obtain('alice', 'n1', async () => true)
    await expect(book.obtain('alice', 'n2', async () => false)).rejects.toThrow(/n2: .* alice that n1 accepted/)
  })
})
