import { readFile } from 'node:fs/promises'
import ssh2, { type AnyAuthMethod, type BaseAgent, type ParsedKey } from 'ssh2'
import { FailedError, hasErrno, InputError } from '../../base/errors.ts'
import { keyForOwnSsh } from './lacks.ts'
import type { Secrets } from './secrets.ts'
import type { Endpoint } from './ssh-config.ts'

const { utils } = ssh2
/** A key file that cannot be used. Others can still be tried. */
export class UnusableKeyError extends InputError {}

/** The private keys of this run. Each passphrase is asked for once, when it is needed, and kept in memory. */
export class KeyRing {
  private readonly secrets: Secrets
  private readonly opened = new Map<string, Promise<ParsedKey | null>>()

  constructor(secrets: Secrets) {
    this.secrets = secrets
  }

  /** Reads a private key; null when there is no such file. */
  open(path: string): Promise<ParsedKey | null> {
    const known = this.opened.get(path)
    if (known !== undefined) return known
    const opening = this.load(path)
    this.opened.set(path, opening)
    // After three wrong passphrases, the next attempt asks again.
    opening.catch(() => this.opened.delete(path))
    return opening
  }

  private async load(path: string): Promise<ParsedKey | null> {
    const bytes = await readKeyFile(path)
    if (!bytes) return null
    let parsed = asKey(utils.parseKey(bytes))
    for (let attempt = 0; isLocked(parsed) && attempt < 3; attempt++) {
      const passphrase = await this.secrets.ask(`${attempt === 0 ? '' : 'Wrong passphrase. '}Passphrase of ${path}`)
      const next = asKey(utils.parseKey(bytes, passphrase))
      if (!(next instanceof Error)) parsed = next
    }
    if (isLocked(parsed))
      throw new FailedError(`${path}: three wrong passphrases`, { next: `add the key to your agent: ssh-add ${path}` })
    if (parsed instanceof Error)
      throw new UnusableKeyError(`${path} is not a private key that migrate can use: ${parsed.message}`, {
        next: 'for hardware keys (sk-) and certificates, set ssh.client: openssh in the inventory',
      })
    if (!parsed.isPrivateKey()) throw new UnusableKeyError(`${path} is a public key; give the path of the private key`)
    return parsed
  }
}

async function readKeyFile(path: string): Promise<Buffer | null> {
  try {
    return await readFile(path)
  } catch (error) {
    if (hasErrno(error, 'ENOENT')) return null
    throw new InputError(`cannot read the private key ${path}`, { next: `make ${path} readable for you` }, error)
  }
}

function asKey(parsed: ParsedKey | ParsedKey[] | Error): ParsedKey | Error {
  return Array.isArray(parsed) ? (parsed[0] ?? new Error('empty')) : parsed
}

function isLocked(parsed: ParsedKey | Error): boolean {
  return parsed instanceof Error && /encrypted/i.test(parsed.message)
}

async function hasPassphrase(path: string): Promise<boolean> {
  const bytes = await readKeyFile(path)
  return bytes !== null && isLocked(asKey(utils.parseKey(bytes)))
}

/** Lets the agent offer only these keys: servers count every wrong key as a failed login. */
function narrow(agent: BaseAgent<ParsedKey>, wanted: readonly Buffer[]): void {
  const all = agent.getIdentities.bind(agent)
  const isWanted = (key: object) => wanted.some((one) => one.equals((key as ParsedKey).getPublicSSH()))
  agent.getIdentities = (callback) => all((error, keys) => callback(error, keys?.filter(isWanted)))
}

export interface Offer {
  /** "the agent", or the key's path: shown when every key was refused. */
  what: string
  method: () => Promise<AnyAuthMethod | null>
}

/** Name of the first offer: some servers, such as Tailscale's, let people in who need no key. sshd does not count it. */
export const noKey = 'no key'

/** What to offer to a server, in ssh's order: no key, then the agent's, then files. A file is opened when its turn comes. */
export async function offersFor(endpoint: Endpoint, keys: KeyRing): Promise<Offer[]> {
  const username = endpoint.user
  const offers: Offer[] = [{ what: noKey, method: async () => ({ type: 'none', username }) }]
  if (endpoint.agentSocket !== undefined) {
    const agent = ssh2.createAgent(endpoint.agentSocket) as BaseAgent<ParsedKey>
    if (endpoint.identitiesOnly) narrow(agent, await publicKeys(endpoint.identityFiles))
    offers.push({
      what: 'the agent',
      method: async () => ((await hasKeys(agent)) ? { type: 'agent', username, agent } : null),
    })
  }
  for (const path of endpoint.identityFiles)
    offers.push({
      what: path,
      method: async () => {
        // If it comes to the person's ssh, that asks for the passphrase, and only of a key that the server takes.
        if ((await hasPassphrase(path)) && (await keyForOwnSsh(endpoint)) !== null) return null
        const key = await keys.open(path)
        return key ? { type: 'publickey', username, key } : null
      },
    })
  return offers
}

/** Asked first, because an agent that does not answer would end the login before the files are tried. */
function hasKeys(agent: BaseAgent): Promise<boolean> {
  return new Promise((resolve) => agent.getIdentities((error, keys) => resolve(!error && (keys?.length ?? 0) > 0)))
}

async function publicKeys(files: readonly string[]): Promise<Buffer[]> {
  const keys = await Promise.all(
    files.map(async (path) => {
      const bytes = (await readKeyFile(`${path}.pub`)) ?? (await readKeyFile(path))
      const parsed = bytes ? asKey(utils.parseKey(bytes)) : new Error('absent')
      return parsed instanceof Error ? [] : [parsed.getPublicSSH()]
    }),
  )
  return keys.flat()
}
