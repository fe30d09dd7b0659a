import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import {
  expectedKeys,
  fingerprint,
  hostKeyAlgorithms,
  hostKeyProblem,
  hostToken,
  judge,
  matchesHost,
  parseKnownHosts,
  readExpectedKeys,
} from '../../../src/access/ssh/host-keys.ts'
import { keyPair } from './key-pair.ts'

const makeKey = (type: 'ed25519' | 'ecdsa' = 'ed25519') => {
  const pair = keyPair(type)
  const [name = '', base64 = ''] = pair.public.split(' ')
  return { line: `${name} ${base64}`, blob: Buffer.from(base64, 'base64') }
}
const mine = makeKey()
const other = makeKey()
const ecdsa = makeKey('ecdsa')

const verdict = (text: string, host: string, port = 22, key = mine.blob) =>
  judge(expectedKeys(parseKnownHosts(text, 'kh'), host, port), key)

describe('which lines of known_hosts apply to a host', () => {
  test.each([
    ['n1', 'n1', true],
    ['N1.Example.org', 'n1.example.org', true],
    ['n1,10.0.0.1', '10.0.0.1', true],
    ['n1', 'n10', false],
    ['*.example.org', 'a.b.example.org', true],
    ['n?', 'n1', true],
    ['n?', 'n12', false],
    ['*,!n1', 'n1', false],
    ['*,!n1', 'n2', true],
    ['[n1]:2222', '[n1]:2222', true],
    ['[n1]:2222', 'n1', false],
    ['n.1', 'nx1', false],
  ])('"%s" applies to %s: %s', (hosts, token, expected) => {
    expect(matchesHost(hosts, token)).toBe(expected)
  })

  test('lines that ssh-keygen hashed', () => {
    const folder = mkdtempSync(join(tmpdir(), 'known-hosts-'))
    const file = join(folder, 'known_hosts')
    writeFileSync(file, `n1,10.0.0.1 ${mine.line}\n[n2]:2222 ${other.line}\n`)
    execFileSync('ssh-keygen', ['-H', '-f', file], { stdio: 'ignore' })
    const text = readFileSync(file, 'utf8')
    rmSync(folder, { recursive: true })
    expect(text).toContain('|1|')
    expect(verdict(text, 'n1').kind).toBe('known')
    expect(verdict(text, '10.0.0.1').kind).toBe('known')
    expect(verdict(text, 'n2', 2222, other.blob).kind).toBe('known')
    expect(verdict(text, 'n3').kind).toBe('unknown')
  })

  test('known_hosts has the port with the name, except port 22', () => {
    expect(hostToken('N1', 22)).toBe('n1')
    expect(hostToken('n1', 2222)).toBe('[n1]:2222')
  })
})

describe('the key that a host shows', () => {
  test('is known, unknown or changed', () => {
    expect(verdict(`n1 ${mine.line} a comment`, 'n1').kind).toBe('known')
    expect(verdict(`n2 ${mine.line}`, 'n1').kind).toBe('unknown')
    expect(verdict(`# c\n\nn1 ${other.line}`, 'n1')).toMatchObject({ kind: 'changed', lines: [{ place: 'kh:3' }] })
  })

  test('is fine when it is one of several known keys', () => {
    expect(verdict(`n1 ${other.line}\nn1 ${mine.line}`, 'n1').kind).toBe('known')
  })

  test('is refused when it is revoked, for this host or for every host', () => {
    expect(verdict(`n1 ${mine.line}\n@revoked * ${mine.line}`, 'n1')).toMatchObject({
      kind: 'revoked',
      lines: [{ place: 'kh:2' }],
    })
    expect(verdict(`n1 ${mine.line}\n@revoked * ${other.line}`, 'n1').kind).toBe('known')
  })

  test('may be of another type than the known one: that is neither known nor unknown', () => {
    expect(verdict(`n1 ${ecdsa.line}`, 'n1')).toMatchObject({
      kind: 'other-type',
      lines: [{ keyType: 'ecdsa-sha2-nistp256' }],
    })
  })

  test('on another port, may be listed with the port or without it', () => {
    expect(verdict(`n1 ${mine.line}`, 'n1', 2222).kind).toBe('known')
    expect(verdict(`n1 ${mine.line}\n[n1]:2222 ${other.line}`, 'n1', 2222).kind).toBe('changed')
  })

  test('is not checked against certificate authorities or invalid lines', () => {
    const text = `@cert-authority * ${mine.line}\nn1 ssh-ed25519\n@what n1 ${mine.line}\n`
    const entries = parseKnownHosts(text, 'kh')
    expect(entries.map(({ place }) => place)).toEqual(['kh:1'])
    expect(expectedKeys(entries, 'n1', 22)).toMatchObject({ accepted: [], ignoredAuthorities: 1 })
    expect(verdict(text, 'n1').kind).toBe('unknown')
  })

  test('is asked for in a known type first, and never with SHA-1', () => {
    const entries = parseKnownHosts(`n1 ${ecdsa.line}`, 'kh')
    const algorithms = hostKeyAlgorithms(expectedKeys(entries, 'n1', 22))
    expect(algorithms[0]).toBe('ecdsa-sha2-nistp256')
    expect(algorithms).toContain('ssh-ed25519')
    expect(algorithms).not.toContain('ssh-rsa')
  })

  test('has the fingerprint that ssh-keygen shows', () => {
    const folder = mkdtempSync(join(tmpdir(), 'fingerprint-'))
    writeFileSync(join(folder, 'k.pub'), mine.line)
    const said = execFileSync('ssh-keygen', ['-lf', join(folder, 'k.pub')], { encoding: 'utf8' })
    rmSync(folder, { recursive: true })
    expect(said).toContain(fingerprint(mine.blob))
  })
})

describe('the error', () => {
  const place = { label: 'n1', knownAs: '10.0.0.1', knownPort: 2222, knownHostsFiles: ['/home/a/.ssh/known_hosts'] }
  const keys = (text: string) => expectedKeys(parseKnownHosts(text, 'kh'), '10.0.0.1', 2222)

  test('for a changed key names the line in known_hosts and what to do', () => {
    const error = hostKeyProblem(place, keys(`[10.0.0.1]:2222 ${other.line}`), mine.blob)
    expect(error?.message).toMatch(/CHANGED.*SHA256:.*kh:1/)
    expect(error?.context.next).toContain("ssh-keygen -R '[10.0.0.1]:2222'")
    expect(error?.exitCode).toBe(3)
  })

  test('for an unknown key says how to compare it before it is added', () => {
    const error = hostKeyProblem(place, keys(''), mine.blob)
    expect(error?.context.next).toMatch(/compare .*ssh-keyscan -t ed25519 -p 2222 10\.0\.0\.1 >> \/home\/a/)
  })

  test("keys in ssh's RevokedHostKeys are refused, also when they are known", () => {
    const folder = mkdtempSync(join(tmpdir(), 'revoked-'))
    const revokedKeysFile = join(folder, 'revoked')
    const expected = () => readExpectedKeys({ ...place, pinnedKey: mine.line, revokedKeysFile })
    expect(expected).toThrow(/does not exist/)
    writeFileSync(revokedKeysFile, `# stolen\n${other.line} n9\n`)
    expect(hostKeyProblem(place, expected(), mine.blob)).toBeNull()
    writeFileSync(revokedKeysFile, `${other.line}\n${mine.line} n1\n`)
    expect(hostKeyProblem(place, expected(), mine.blob)?.message).toMatch(/IS REVOKED in .*revoked:2/)
    execFileSync('ssh-keygen', ['-k', '-f', revokedKeysFile], { stdio: 'ignore' })
    expect(expected).toThrow('a binary list of revoked host keys')
    rmSync(folder, { recursive: true })
  })

  test('a hostKey in the inventory replaces known_hosts', () => {
    const pinned = readExpectedKeys({ ...place, pinnedKey: mine.line })
    expect(hostKeyProblem(place, pinned, mine.blob)).toBeNull()
    expect(hostKeyProblem(place, pinned, other.blob)?.message).toContain('hostKey in the inventory')
    expect(() => readExpectedKeys({ ...place, pinnedKey: 'ssh-ed25519 AAAA' })).toThrow(/not a public key/)
  })
})
