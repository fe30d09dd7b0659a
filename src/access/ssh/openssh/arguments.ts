/** How the person's ssh is called. Pure. */
import { commandLine } from '../../../base/quote.ts'
import { handshakeMs, keepaliveMs, keepalivesUnanswered } from '../carrier.ts'
import { type OwnSsh, settingArguments } from '../ssh-config.ts'

/** They win over the person's configuration. All else in it counts. */
const always = [
  // A connection that the person's ssh shares would not be a fresh one, and a guard needs that.
  'ControlMaster=yes',
  'ControlPersist=no',
  'StrictHostKeyChecking=yes',
  'NoHostAuthenticationForLocalhost=no',
  'UpdateHostKeys=no',
  // With these, a server would write the questions that the person is asked.
  'PasswordAuthentication=no',
  'KbdInteractiveAuthentication=no',
  'ForwardAgent=no',
  'ForwardX11=no',
  'ClearAllForwardings=yes',
  'Tunnel=no',
  'PermitLocalCommand=no',
  'RemoteCommand=none',
  'LogLevel=INFO',
  'ConnectionAttempts=1',
  `ConnectTimeout=${handshakeMs / 1000}`,
  `ServerAliveInterval=${keepaliveMs / 1000}`,
  `ServerAliveCountMax=${keepalivesUnanswered}`,
]

const withoutTokens = (text: string): string => text.replaceAll('%', '%%')
const pathWord = (path: string): string => `"${withoutTokens(path).replace(/["\\]/g, '\\$&')}"`

interface Places {
  socket: string
  /** Has the inventory's `hostKey`, if there is one. */
  pinnedFile: string
  /** The command that leads through the jump host. */
  through: readonly string[] | null
}

/** For the ssh that logs in, and then carries all sessions. */
export function masterArguments(own: OwnSsh, { socket, pinnedFile, through }: Places): string[] {
  const { settings, options, address } = own
  // An older ssh refuses options that it does not know.
  const ifKnown = (name: string, value: string) => (options.has(name.toLowerCase()) ? [`${name}=${value}`] : [])
  const knownHosts = settings.hostKey === undefined ? settings.knownHostsFile : [pinnedFile]
  const onlyThese = knownHosts && [
    `UserKnownHostsFile=${knownHosts.map(pathWord).join(' ')}`,
    'GlobalKnownHostsFile=/dev/null',
    'VerifyHostKeyDNS=no',
    ...ifKnown('KnownHostsCommand', 'none'),
  ]
  const proxy = through ? withoutTokens(commandLine(through)) : settings.proxyJump === 'none' ? 'none' : null
  const all = [
    ...always,
    ...ifKnown('ForkAfterAuthentication', 'no'),
    ...ifKnown('StdinNull', 'no'),
    ...(onlyThese ?? []),
    ...(settings.identityFile ? [`IdentityFile=${pathWord(settings.identityFile)}`, 'IdentitiesOnly=yes'] : []),
    ...(proxy === null ? [] : [`ProxyCommand=${proxy}`]),
  ]
  return ['-N', '-S', socket, ...settingArguments(settings), ...all.flatMap((option) => ['-o', option]), '--', address]
}

/**
 * For an ssh that uses the master's connection. If that is gone or refuses, ssh would log in by itself: the ProxyCommand prevents it.
 * @param what options, before the host's name, which nothing looks at
 */
export const sharingArguments = (socket: string, ...what: string[]): string[] => [
  ...['-F', '/dev/null', '-S', socket, '-o', 'ProxyCommand=false'],
  ...what,
  '--',
  'node',
]
