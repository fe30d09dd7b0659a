/** OpenSSH's server on loopback, with accounts, keys and a /run of its own. Needs root. All ends with the test. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, existsSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import net, { type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { openNodes } from '../../../src/access/nodes.ts'
import { createRedactor } from '../../../src/access/ssh/secrets.ts'
import { sshd, sshdRoot } from '../../setup/tools.ts'
import type { ThinLine } from './thin-line.ts'

const inside = `mount -t tmpfs none /run; mkdir /run/sshd
mount --bind "$0/passwd" /etc/passwd; mount --bind "$0/shadow" /etc/shadow; exec "$@"`
/** Since 9.8, it is several programs. */
const parts = Object.entries({ SshdSessionPath: 'sshd-session', SshdAuthPath: 'sshd-auth' })
  .map(([option, name]) => [option, `${sshdRoot}/usr/lib/openssh/${name}`])
  .filter(([, path]) => existsSync(path))
  .map((words) => words.join(' '))

export const keygen = (...args: string[]): string => execFileSync('ssh-keygen', ['-q', ...args]).toString()

/** A folder, with the key pairs `host`, `id` and `ca`. */
export function someKeys() {
  const folder = mkdtempSync(join(tmpdir(), 'sshd-'))
  chmodSync(folder, 0o755)
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const path = (name: string) => join(folder, name)
  for (const name of ['host', 'id', 'ca']) keygen('-t', 'ed25519', '-N', '', '-f', path(name))
  return {
    folder,
    path,
    publicKey: (name: string) =>
      readFileSync(path(`${name}.pub`), 'utf8')
        .split(' ')
        .slice(0, 2)
        .join(' '),
    write(name: string, text: string, mode = 0o644) {
      writeFileSync(path(name), text, { mode })
      return path(name)
    },
  }
}
type Keys = ReturnType<typeof someKeys>

/** `root` and `alice` may log in with `id`. @param settings lines of sshd_config, which win over the usual ones */
export async function realSshd(keys: Keys, settings: string[] = [], line?: ThinLine) {
  const { folder, path, write } = keys
  const accounts = { root: 0, alice: 1000, sshd: 999 }
  const account = ([name, id]) => `${name}:*:${id}:${id}::${folder}:/bin/${name === 'sshd' ? 'false' : 'sh'}\n`
  write('passwd', Object.entries(accounts).map(account).join(''))
  write('shadow', 'root:*:::::::\nalice:*:::::::\n')
  const sockets = new Set<Socket>()
  let connections = 0
  const listener = net.createServer({ noDelay: true }, (socket) => {
    connections++
    sockets.add(socket)
    const libraries = sshdRoot === '' ? [] : globSync(`${sshdRoot}/{,usr/}lib/*-linux-gnu`)
    const argv = ['--mount', 'sh', '-ec', inside, folder, sshd, '-i', '-f', config, '-E', log]
    const child = spawn('unshare', argv, {
      env: { PATH: process.env.PATH, LD_LIBRARY_PATH: libraries.join(':') },
      stdio: ['pipe', 'pipe', 'inherit'],
    })
    if (line) line.carry(socket, child.stdin)
    else socket.pipe(child.stdin)
    child.stdout.pipe(socket)
    for (const stream of [socket, child.stdin]) stream.on('error', () => {})
    socket.on('close', () => {
      sockets.delete(socket)
      child.stdin.destroy()
      child.stdout.destroy()
    })
  })
  await once(listener.listen(0, '127.0.0.1'), 'listening')
  const { port } = listener.address() as net.AddressInfo
  const log = write(`log-${port}`, '')
  const usual = [`HostKey ${path('host')}`, `AuthorizedKeysFile ${path('id.pub')}`, 'StrictModes no', 'UsePAM no']
  const more = ['LogLevel DEBUG1', `SetEnv PATH=${folder}:/usr/bin:/bin`]
  const config = write(`sshd_config-${port}`, [...settings, ...usual, ...more, ...parts, ''].join('\n'))
  const cut = () => {
    for (const socket of sockets) socket.resetAndDestroy()
  }
  onTestFinished(() => {
    cut()
    listener.close()
  })
  const logged = (pattern: RegExp) => readFileSync(log, 'utf8').match(new RegExp(pattern, 'g'))?.length ?? 0
  return {
    port,
    cut,
    refuseNew: () => void listener.close(),
    logged,
    logins: () => logged(/Accepted publickey/),
    connections: () => connections,
    open: () => sockets.size,
    /** As the inventory has a node on it. */
    host: (name: string, ssh = {}) => ({
      name,
      address: '127.0.0.1',
      ssh: {
        user: 'root',
        port,
        identityFile: path('id'),
        hostKey: keys.publicKey('host'),
        configFile: write('no_config', ''),
        ...ssh,
      },
    }),
  }
}

/** Opens the nodes as a command does. The operator types `answers`, in order. One more question is an error. */
export function reach(hosts, { answers = [], agentSocket = undefined, ...options } = {} as Record<string, never>) {
  const [asked, notes] = [[] as string[], [] as string[]]
  const nodes = openNodes(
    { nodes: hosts },
    {
      secrets: {
        ask: async (prompt) => asked.push(prompt) && (answers.shift() ?? Promise.reject(new Error('nobody answers'))),
      },
      redactor: createRedactor(),
      mode: 'write',
      environment: { home: '/nonexistent', user: 'root', ssh: 'ssh', agentSocket },
      note: (message) => notes.push(message),
      ...options,
    },
  )
  onTestFinished(() => nodes.close())
  return { nodes, node: nodes.get(hosts[0].name), asked, notes }
}
