import { homedir } from 'node:os'
import { defined } from '../../base/defined.ts'
import { InputError } from '../../base/errors.ts'
import { run } from '../../base/program.ts'
import { userName } from '../../base/user.ts'
import type { HostKeyPlace } from './host-keys.ts'
import type { SshClient, SshHost, SshSettings } from './settings.ts'

/** A machine to connect to over SSH, and the jump hosts on the way. Every default is filled in. */
export interface Endpoint extends HostKeyPlace {
  host: string
  port: number
  user: string
  /** Absolute paths, in the order in which the keys are offered. They need not exist. */
  identityFiles: readonly string[]
  /** Offer only the keys of identityFiles, also from the agent. */
  identitiesOnly: boolean
  /** Path of the SSH agent's socket. */
  agentSocket?: string | undefined
  /** A shell command whose stdin and stdout are the connection, with its tokens filled in. */
  proxyCommand?: string | undefined
  /** The nearest first. */
  jumps: readonly Endpoint[]
  /** Only this one may carry the connection. */
  client?: SshClient | undefined
  /** Absent when this machine has no ssh program. */
  own?: OwnSsh | undefined
}

/** What the person's own ssh is told of a host, and what it knows of it. */
export interface OwnSsh {
  environment: OperatorEnvironment
  address: string
  settings: SshSettings
  options: SshOptions
}

type SshOptions = ReadonlyMap<string, readonly string[]>

/** The operator's account, SSH agent and ssh program. Tests pass their own. */
export interface OperatorEnvironment {
  home: string
  user: string
  agentSocket?: string | undefined
  /** The ssh program. */
  ssh: string
}

export function operatorEnvironment(): OperatorEnvironment {
  return { home: homedir(), user: userName(), agentSocket: process.env.SSH_AUTH_SOCK, ssh: 'ssh' }
}

/**
 * How to reach a node: what the inventory says, and for the rest what `ssh -G` says, which knows Match, Include and tokens.
 * @throws InputError when ssh refuses its configuration
 */
export async function resolveEndpoint(node: SshHost, environment: OperatorEnvironment, depth = 0): Promise<Endpoint> {
  const { name: label, address, ssh: settings } = node
  if (depth > 8) throw new InputError(`${label}: more than eight jump hosts in a row: check ProxyJump for a loop`)
  const options = await askSsh(node, environment)
  const first = (name: string) => options?.get(name)?.[0]
  const host = first('hostname') ?? address
  const port = settings.port ?? Number(first('port') ?? 22)
  const user = settings.user ?? first('user') ?? environment.user
  const tokens = { d: environment.home, h: host, n: address, p: String(port), r: user, u: environment.user }
  const expand = (path: string) => expandPath(path, tokens)
  const paths = (name: string) => (first(name) ?? '').split(' ').filter((path) => path !== '' && path !== 'none')

  const command = settings.proxyJump === undefined ? first('proxycommand') : undefined

  const alias = first('hostkeyalias')
  const revoked = first('revokedhostkeys')
  const files = [...paths('userknownhostsfile'), ...paths('globalknownhostsfile')].map(expand)
  const usual = [`${environment.home}/.ssh/known_hosts`, '/etc/ssh/ssh_known_hosts']
  return {
    label,
    host,
    port,
    user,
    knownAs: alias ?? host,
    knownPort: alias === undefined ? port : 22,
    knownHostsFiles: settings.knownHostsFile ?? (options ? files : usual),
    revokedKeysFile: revoked === undefined || revoked === 'none' ? undefined : expand(revoked),
    pinnedKey: settings.hostKey,
    identityFiles: settings.identityFile
      ? [settings.identityFile]
      : (options?.get('identityfile')?.map(expand) ?? [`${environment.home}/.ssh/id_ed25519`]),
    identitiesOnly: settings.identityFile !== undefined || first('identitiesonly') === 'yes',
    agentSocket: agentSocket(first('identityagent'), expand, environment),
    proxyCommand: command === undefined || command === 'none' ? undefined : fillTokens(command, tokens),
    jumps: await resolveJumps(label, settings, settings.proxyJump ?? first('proxyjump'), environment, depth),
    client: settings.client,
    own: options ? { environment, address, settings, options } : undefined,
  }
}

/** The settings on which the rest of ssh's configuration may depend. */
export const settingArguments = ({ configFile, user, port }: SshSettings): string[] => [
  ...(configFile === undefined ? [] : ['-F', configFile]),
  ...(user === undefined ? [] : ['-l', user]),
  ...(port === undefined ? [] : ['-p', String(port)]),
]

/** What `ssh -G` says; null when this machine has no ssh program. */
async function askSsh(node: SshHost, environment: OperatorEnvironment): Promise<SshOptions | null> {
  const { name: label, address, ssh: settings } = node
  const { code, stdout, stderr } = await run([environment.ssh, '-G', ...settingArguments(settings), '--', address], {
    env: { LC_ALL: 'C' },
    signal: AbortSignal.timeout(10_000),
  })
  if (code === 0) return parseSshOptions(stdout)
  if (code === 127) return null
  const said = stderr.trim().slice(0, 500) || `exit code ${code}`
  throw new InputError(`${label}: ssh cannot read its configuration for ${address}: ${said}`, {
    host: label,
    next: `try: ssh -G ${address}`,
  })
}

/** The output of `ssh -G`: lines of `keyword value`. A keyword may have several lines. */
function parseSshOptions(text: string): SshOptions {
  const options = new Map<string, string[]>()
  for (const line of text.split('\n')) {
    const space = line.indexOf(' ')
    if (space > 0) options.getOrInsert(line.slice(0, space).toLowerCase(), []).push(line.slice(space + 1).trim())
  }
  return options
}

/** By their letters in ssh_config(5). */
type Tokens = Readonly<Record<string, string>>

/** Fills in tokens such as %h, which `ssh -G` leaves as they are. */
const fillTokens = (text: string, tokens: Tokens): string =>
  text.replace(/%(.)/g, (token, letter: string) => (letter === '%' ? '%' : (tokens[letter] ?? token)))

/** The same for a path, which may also have `~` and `${VARIABLE}`. */
function expandPath(path: string, tokens: Tokens): string {
  const expanded = fillTokens(path, tokens).replace(/\$\{(\w+)\}/g, (_, name: string) => process.env[name] ?? '')
  return expanded.startsWith('~/') ? `${tokens.d}/${expanded.slice(2)}` : expanded
}

function agentSocket(
  configured: string | undefined,
  expand: (path: string) => string,
  environment: OperatorEnvironment,
): string | undefined {
  if (configured === undefined || configured === 'SSH_AUTH_SOCK') return environment.agentSocket
  if (configured === 'none') return undefined
  return configured.startsWith('$') ? process.env[configured.slice(1)] : expand(configured)
}

/** Looks up each jump host in the same configuration, as `ssh -J` does. The node's own host key does not apply to it. */
async function resolveJumps(
  label: string,
  settings: SshSettings,
  jump: string | undefined,
  environment: OperatorEnvironment,
  depth: number,
): Promise<Endpoint[]> {
  if (jump === undefined || jump === 'none') return []
  const hops: Endpoint[] = []
  for (const text of jump.split(',')) {
    const hop = parseHop(text.trim())
    if (hop === null)
      throw new InputError(`${label}: ProxyJump "${text.trim()}" is not [user@]host[:port]`, { host: label })
    const { configFile, identityFile, knownHostsFile, client } = settings
    const inherited: SshSettings = { configFile, identityFile, knownHostsFile, client, user: hop.user, port: hop.port }
    const host = { name: `jump host ${hop.host}`, address: hop.host, ssh: inherited }
    const endpoint = await resolveEndpoint(host, environment, depth + 1)
    // Only the first jump host is reached from here, so only its own jump hosts count.
    hops.push(...(hops.length === 0 ? endpoint.jumps : []), { ...endpoint, jumps: [] })
  }
  return hops
}

/** `[user@]host[:port]`, also as a URL. null: it is none. */
export function parseHop(text: string): { user?: string; host: string; port?: number } | null {
  const match = /^(?:ssh:\/\/)?(?:([^@]+)@)?(?:\[([^\]]+)\]|([^:[\]]+))(?::(\d{1,5}))?\/?$/.exec(text)
  const host = match?.[2] ?? match?.[3]
  if (!match || !host || host.startsWith('-')) return null
  return { host, ...defined({ user: match[1], port: match[4] === undefined ? undefined : Number(match[4]) }) }
}
