import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { readOnly } from '../../../src/access/nodes.ts'
import { writeFileAtomic } from '../../../src/access/ssh/files.ts'
import { CommandLog, logged } from '../../../src/access/ssh/logging.ts'
import type { Command, Node, Outcome } from '../../../src/access/ssh/node.ts'
import { script } from '../../../src/access/ssh/run.ts'
import { createRedactor, maskKnownPatterns } from '../../../src/access/ssh/secrets.ts'
import { textOf } from '../../../src/access/ssh/text.ts'
import { sha256 } from '../../../src/engine/json.ts'

let folder: string
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'log-'))
})
afterEach(() => rmSync(folder, { recursive: true }))

const ended = (stdout: string): Outcome => ({ kind: 'exited', code: 0, stdout, stderr: '', durationMs: 3 })
function answering(outcome: Outcome): Node & { ran: Command[] } {
  const ran: Command[] = []
  return {
    name: 'n1',
    ran,
    async run(command) {
      ran.push(command)
      return outcome
    },
    connect: () => Promise.reject(new Error('none')),
    reconnect: async () => {},
  }
}
const read: Command = { argv: ['iptables-save', '-t', 'a b'], mode: 'read', timeoutMs: 1 }

describe('the log', () => {
  test('has each command with its exit code and output, and only its owner can read it', async () => {
    const path = join(folder, 'log')
    await logged(answering(ended('one\ntwo\n')), new CommandLog(path, createRedactor())).run(read)
    const text = readFileSync(join(path, 'n1.log'), 'utf8')
    expect(text).toMatch(/#1 read iptables-save -t 'a b'\n.* #1 exit 0 after 3 ms\n {2}stdout:\n {4}one\n {4}two\n/)
    expect(statSync(path).mode & 0o777).toBe(0o700)
    expect(statSync(join(path, 'n1.log')).mode & 0o777).toBe(0o600)
  })

  test('has scripts by their name, without their text or input', async () => {
    const log = new CommandLog(folder, createRedactor())
    await logged(answering(ended('')), log).run({ ...read, ...script('read-file', 'echo text', ['/etc/x y']) })
    const text = readFileSync(join(folder, 'n1.log'), 'utf8')
    expect(text).toContain("[read-file] '/etc/x y'")
    expect(text).not.toContain('echo text')
  })

  test('a secret where a long output is cut leaves no half behind', async () => {
    const secret = 'correct horse battery staple'
    await fc.assert(
      fc.property(fc.integer({ min: 3_950, max: 4_050 }), async (offset) => {
        const redactor = createRedactor()
        redactor.add(secret)
        const head = new CommandLog(folder, redactor).head(`${'x'.repeat(offset)}${secret} and more`)
        expect(head).not.toContain('correct')
      }),
    )
  })

  test('has no file in base64, where no secret is recognised', async () => {
    for (const before of ['', 'a', 'ab']) {
      const content = Buffer.from(`${before.repeat(40)}\ntoken: hunter2hunter2\n`).toString('base64')
      const lines = content.replace(/.{76}/g, '$&\n')
      await logged(answering(ended(`600 0 0 99\n${lines}\n`)), new CommandLog(folder, createRedactor())).run(read)
    }
    const text = readFileSync(join(folder, 'n1.log'), 'utf8')
    expect(text.match(/\[\d+ characters in base64\]/g)).toHaveLength(3)
    expect(text).toContain('600 0 0 99')
    expect(text).not.toMatch(/[A-Za-z0-9+/]{8}=*$/m)
  })

  test('has no digest of a file, and neither has the error of a command that writes one', async () => {
    const [before, after] = ['token: one\n', 'token: two\n'].map((text) => sha256(text))
    const log = new CommandLog(folder, createRedactor())
    const image = `cilium@sha256:${'ab'.repeat(32)}`
    await logged(answering(ended(`/etc/config.yaml\x00600 0 0 ${before}\x00\n${image}\n`)), log).run(read)
    const failing = logged(answering({ ...ended(`${before}  -`), code: 1 }), log)
    const options = { mode: 0o600, uid: 0, gid: 0, expectedSha256Before: before }
    const error = await writeFileAtomic(failing, '/etc/config.yaml', Buffer.from('token: two\n'), options).catch(
      (one) => one,
    )
    expect(error.message).toContain('[write-file] /etc/config.yaml')
    const text = readFileSync(join(folder, 'n1.log'), 'utf8') + error.message + JSON.stringify(error.context)
    expect(text).toContain(image)
    for (const digest of [before, after]) expect(text).not.toContain(digest.slice(0, 8))
  })

  test('takes outputs of many megabytes, such as an etcd snapshot', async () => {
    const lines = `${'A'.repeat(76)}\n`.repeat(150_000)
    for (const output of [lines, 'A'.repeat(12_000_000), `password: "${'\\n'.repeat(6_000_000)}"`])
      await logged(answering(ended(output)), new CommandLog(folder, createRedactor())).run(read)
    expect(readFileSync(join(folder, 'n1.log'), 'utf8')).toMatch(/\[12000000 characters in total\]/)
  })

  test('says when an output has bytes that are not UTF-8', async () => {
    await logged(
      answering(ended(textOf(Buffer.from([0x61, 0xff, 0x62])))),
      new CommandLog(folder, createRedactor()),
    ).run(read)
    expect(readFileSync(join(folder, 'n1.log'), 'utf8')).toMatch(
      /stdout \(with bytes that are not UTF-8\):\n {4}a\\xffb\n/,
    )
  })

  test('when the log cannot be written, the command is not sent', async () => {
    const node = answering(ended(''))
    const log = new CommandLog(join(folder, 'gone'), createRedactor())
    rmSync(join(folder, 'gone'), { recursive: true })
    await expect(logged(node, log).run(read)).rejects.toThrow(/cannot write the log/)
    expect(node.ran).toEqual([])
  })
})

describe('masking', () => {
  test('covers base64, JSON and shell-quoted forms of a secret', () => {
    const redactor = createRedactor()
    const secret = `it's "a" secret\\`
    redactor.add(secret)
    const forms = [secret, JSON.stringify(secret), Buffer.from(secret).toString('base64'), `it'\\''s "a" secret\\`]
    for (const form of forms) expect(redactor.mask(`<${form}>`)).not.toMatch(/secret|aXQncy/)
  })

  test('covers any secret anywhere in a text', async () => {
    await fc.assert(
      fc.property(fc.string({ minLength: 4 }), fc.string(), fc.string(), (secret, before, after) => {
        fc.pre(!'***'.includes(secret) && !secret.includes('*'))
        const redactor = createRedactor()
        redactor.add(secret)
        expect(redactor.mask(`${before}${secret}${after}`)).not.toContain(secret)
      }),
    )
  })

  test.each([
    ['K10aabbccddeeff00112233::server:0123456789abcdef', '0123456789abcdef'],
    ['token: hunter2', 'hunter2'],
    ['agent-token: "hunter2"', 'hunter2'],
    ['K3S_TOKEN=hunter2 K3S_URL=x', 'hunter2'],
    ['{"password":"hunter2"}', 'hunter2'],
    ['password: "correct \\" horse"', 'horse'],
    ['AZURE_CLIENT_SECRET=hunter2', 'hunter2'],
    ["'--my-password' \\\n\t'hunter2' \\\n", 'hunter2'],
    ['--vpn-auth=name=x,joinKey=hunter2', 'hunter2'],
    ['https://me:hunter2@example.org/charts', 'hunter2'],
    ['client-key-data: TFMwdExTMUNSVWRKVGlC', 'TFMwdExT'],
    ['Authorization: Bearer abcdef0123456789', 'abcdef0123456789'],
    ['-----BEGIN EC PRIVATE KEY-----\nMHcCAQEE\n-----END EC PRIVATE KEY-----', 'MHcCAQEE'],
    ['-----BEGIN RSA PRIVATE KEY-----\nMHcCAQEE\n(cut)', 'MHcCAQEE'],
  ])('recognises a secret by its form: %s', (text, secret) => {
    expect(maskKnownPatterns(text)).not.toContain(secret)
  })

  test('leaves other text as it is', () => {
    const text = 'server: https://10.0.0.1:6443\n-A KUBE-ROUTER-INPUT -m comment --comment "secretary"\n'
    expect(maskKnownPatterns(text)).toBe(text)
  })
})

describe('a read-only node', () => {
  test('runs reads, and refuses writes before they are sent', async () => {
    const node = answering(ended('x'))
    expect(await readOnly(node).run(read)).toMatchObject({ stdout: 'x' })
    await expect(readOnly(node).run({ ...read, mode: 'write' })).rejects.toThrow(
      /n1: refused to make a change, because this command only reads/,
    )
    expect(node.ran).toHaveLength(1)
  })
})
