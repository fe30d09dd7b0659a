import { createHash, createHmac, timingSafeEqual } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { hasErrno, InputError } from '../../base/errors.ts'
import { readableCommand } from '../../base/quote.ts'
import { HostKeyError, Lacking } from './errors.ts'

/*
 * ssh2 accepts any key unless it is given a check. The server is asked for the type that is known, or it might show
 * another.
 */

/** Which host key an endpoint must show. */
export interface HostKeyPlace {
  /** The node's or jump host's name, for messages. */
  label: string
  /** Its name in known_hosts: HostKeyAlias, or the resolved host name. */
  knownAs: string
  /** Its port in known_hosts; 22 for an alias, which has no port. */
  knownPort: number
  knownHostsFiles: readonly string[]
  /** ssh's RevokedHostKeys. */
  revokedKeysFile?: string | undefined
  /** `type base64`, from the inventory. Replaces known_hosts. */
  pinnedKey?: string | undefined
}

/** Reads the keys that a host may show. As for ssh, a file that does not exist is an empty one. */
export function readExpectedKeys(place: HostKeyPlace): ExpectedKeys {
  const expected = expectedOf(place)
  return { ...expected, revoked: [...expected.revoked, ...revokedEverywhere(place)] }
}

/** One public key a line, as ssh reads it. As for ssh, nothing is trusted without the file. */
function revokedEverywhere({ label, revokedKeysFile: path }: HostKeyPlace): KnownHost[] {
  if (path === undefined) return []
  const next = `write the revoked public keys to ${path}, one a line. Or remove RevokedHostKeys from your ssh configuration`
  if (!existsSync(path))
    throw new InputError(`RevokedHostKeys in your ssh configuration: ${path} does not exist`, { next })
  const text = readIfPresent(path)
  if (text.startsWith('SSHKRL')) {
    const failure = new InputError(`${path} is a binary list of revoked host keys (KRL), which only ssh can read`, {
      next,
    })
    throw new Lacking(label, 'a binary list of revoked host keys', failure)
  }
  return parseKnownHosts(text.replace(/^(?=[^#\s])/gm, '@revoked * '), path)
}

function expectedOf(place: HostKeyPlace): ExpectedKeys {
  if (place.pinnedKey !== undefined) {
    const [type = '', key = ''] = place.pinnedKey.split(' ')
    if (keyType(key) !== type)
      throw new InputError(`${place.label}: the hostKey in the inventory is not a public key of type ${type}`, {
        host: place.label,
        next: 'copy the first two words of /etc/ssh/ssh_host_ed25519_key.pub from the node',
      })
    const entry: KnownHost = { place: 'hostKey in the inventory', marker: null, hosts: '*', keyType: type, key }
    return { accepted: [entry], revoked: [], ignoredAuthorities: 0 }
  }
  const entries = place.knownHostsFiles.flatMap((path) => parseKnownHosts(readIfPresent(path), path))
  return expectedKeys(entries, place.knownAs, place.knownPort)
}

function readIfPresent(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch (error) {
    if (hasErrno(error, 'ENOENT', 'ENOTDIR')) return ''
    throw new InputError(`cannot read the host keys in ${path}`, { next: `make ${path} readable for you` }, error)
  }
}

/** What is wrong with the key that a host showed; null: it is an expected one. */
export function hostKeyProblem(place: HostKeyPlace, expected: ExpectedKeys, key: Buffer): HostKeyError | null {
  const { kind, lines } = judge(expected, key)
  if (kind === 'known') return null
  const places = lines.map((line) => line.place).join(', ')
  const token = hostToken(place.knownAs, place.knownPort)
  const type = keyType(key.toString('base64'))
  const shown = `${type} ${fingerprint(key)}`
  const scan = readableCommand(['ssh-keyscan', '-t', scanType(type), '-p', String(place.knownPort), place.knownAs])
  const file = place.knownHostsFiles[0] ?? '~/.ssh/known_hosts'
  const add =
    `compare that fingerprint with \`ssh-keygen -lf /etc/ssh/ssh_host_${scanType(type)}_key.pub\` on the node's own console. ` +
    `Only if both are the same, run here: ${scan} >> ${readableCommand([file])}`
  const problem = (message: string, next: string) =>
    new HostKeyError(`${place.label}: ${message}. Nothing was sent to it.`, { host: place.label, next })
  switch (kind) {
    case 'unknown': {
      const note =
        expected.ignoredAuthorities > 0
          ? ` (${expected.ignoredAuthorities} @cert-authority lines were ignored: only ssh can check host certificates)`
          : ''
      return problem(`the host key of ${token} is unknown: ${shown}${note}`, add)
    }
    case 'other-type':
      return problem(
        `${places} has a key of type ${[...new Set(lines.map((line) => line.keyType))].join(', ')} for ${token}, but the host shows ${shown}`,
        `find out whether the host's keys were replaced. If so, ${add}`,
      )
    case 'changed':
      return problem(
        `THE HOST KEY OF ${token} HAS CHANGED. The host shows ${shown}, which is not the key in ${places}. ` +
          'Either the machine was reinstalled, or another machine answers in its place',
        'find out why before you continue. If the machine was reinstalled, remove the old key with ' +
          `\`ssh-keygen -R ${readableCommand([token])}\`, then ${add}`,
      )
    case 'revoked':
      return problem(`THE HOST KEY OF ${token} IS REVOKED in ${places}: ${shown}`, 'give the node a new host key')
  }
}

function scanType(type: string): string {
  if (type.startsWith('ecdsa')) return 'ecdsa'
  return type === 'ssh-rsa' ? 'rsa' : 'ed25519'
}

/** One line of a known_hosts file: sshd(8), "SSH_KNOWN_HOSTS FILE FORMAT". */
interface KnownHost {
  /** `path:line` */
  place: string
  /** `revoked` or `cert-authority` */
  marker: string | null
  /** Comma-separated patterns, or one `|1|salt|hash`. */
  hosts: string
  keyType: string
  /** base64 */
  key: string
}

const knownHostsLine = /^(?:@(revoked|cert-authority)\s+)?([^@#\s]\S*)\s+(\S+)\s+([A-Za-z0-9+/]+={0,3})(?:\s|$)/

/** Lines that are not valid are ignored. */
export function parseKnownHosts(text: string, path: string): KnownHost[] {
  return text.split('\n').flatMap((line, index) => {
    const [found, marker = null, hosts = '', keyType = '', key = ''] = knownHostsLine.exec(line.trim()) ?? []
    return found === undefined ? [] : { place: `${path}:${index + 1}`, marker, hosts, keyType, key }
  })
}

/** A host's name in known_hosts: `[host]:port`, or only the host when the port is 22. */
export function hostToken(host: string, port: number): string {
  const name = host.toLowerCase()
  return port === 22 ? name : `[${name}]:${port}`
}

/** Whether a line applies to a host. A matching pattern with `!` excludes the whole line. */
export function matchesHost(hosts: string, token: string): boolean {
  if (hosts.startsWith('|')) return matchesHashed(hosts, token)
  const matching = hosts
    .toLowerCase()
    .split(',')
    .filter((item) => wildcard(item.replace(/^!/, '')).test(token))
  return matching.length > 0 && !matching.some((item) => item.startsWith('!'))
}

function matchesHashed(hosts: string, token: string): boolean {
  const [, version, salt, hash] = hosts.split('|')
  if (version !== '1' || !salt || !hash) return false
  const expected = Buffer.from(hash, 'base64')
  const actual = createHmac('sha1', Buffer.from(salt, 'base64')).update(token).digest()
  return expected.length === actual.length && timingSafeEqual(expected, actual)
}

function wildcard(pattern: string): RegExp {
  const source = pattern.replace(/[\\^$.*+?()[\]{}|]/g, (c) => (c === '*' ? '.*' : c === '?' ? '.' : `\\${c}`))
  return new RegExp(`^${source}$`, 's')
}

/** What known_hosts says about one host. */
interface ExpectedKeys {
  accepted: KnownHost[]
  /** For this host, or for every host by `*`. */
  revoked: KnownHost[]
  /** Lines for host certificates. ssh2 cannot check those, so they are not used. */
  ignoredAuthorities: number
}

/** As in OpenSSH, a host on another port than 22 may also be listed without its port. */
export function expectedKeys(entries: readonly KnownHost[], host: string, port: number): ExpectedKeys {
  const tokens = port === 22 ? [hostToken(host, 22)] : [hostToken(host, port), hostToken(host, 22)]
  const about = tokens.map((token) => entries.filter((entry) => matchesHost(entry.hosts, token)))
  const plain = about.map((list) => list.filter((entry) => entry.marker === null))
  const all = about.flat()
  return {
    accepted: plain.find((list) => list.length > 0) ?? [],
    revoked: all.filter((entry) => entry.marker === 'revoked'),
    ignoredAuthorities: all.filter((entry) => entry.marker === 'cert-authority').length,
  }
}

/** `lines`: those that speak against the key. */
interface Verdict {
  kind: 'known' | 'unknown' | 'changed' | 'other-type' | 'revoked'
  lines: KnownHost[]
}

/** @param key the public key that the host showed, in SSH's wire format */
export function judge({ accepted, revoked }: ExpectedKeys, key: Buffer): Verdict {
  const same = (entry: KnownHost) => Buffer.from(entry.key, 'base64').equals(key)
  if (revoked.some(same)) return { kind: 'revoked', lines: revoked.filter(same) }
  if (accepted.some(same)) return { kind: 'known', lines: [] }
  const sameType = accepted.filter((entry) => entry.keyType === keyType(key.toString('base64')))
  if (sameType.length > 0) return { kind: 'changed', lines: sameType }
  return { kind: accepted.length === 0 ? 'unknown' : 'other-type', lines: accepted }
}

/** The type that a base64 public key contains; '' when it is not a key. */
function keyType(base64: string): string {
  const key = Buffer.from(base64, 'base64')
  if (key.length < 4) return ''
  const length = key.readUInt32BE(0)
  return length > 64 || key.length < 4 + length ? '' : key.toString('latin1', 4, 4 + length)
}

/** As `ssh-keygen -lf` shows it. */
export function fingerprint(key: Buffer): string {
  return `SHA256:${createHash('sha256').update(key).digest('base64').replace(/=+$/, '')}`
}

const algorithmsOfType: Readonly<Record<string, readonly string[]>> = {
  'ssh-ed25519': ['ssh-ed25519'],
  'ecdsa-sha2-nistp256': ['ecdsa-sha2-nistp256'],
  'ecdsa-sha2-nistp384': ['ecdsa-sha2-nistp384'],
  'ecdsa-sha2-nistp521': ['ecdsa-sha2-nistp521'],
  'ssh-rsa': ['rsa-sha2-512', 'rsa-sha2-256'],
}

/** Host key algorithms to offer. Those of known keys come first, so that a server with several keys shows a known one. */
export function hostKeyAlgorithms(expected: ExpectedKeys): string[] {
  const types = [...expected.accepted.map((entry) => entry.keyType), ...Object.keys(algorithmsOfType)]
  return [...new Set(types.flatMap((type) => algorithmsOfType[type] ?? []))]
}
