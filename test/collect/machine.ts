import { spawn } from 'node:child_process'
import type { Command, Node, Outcome } from '../../src/access/ssh/node.ts'
import { placeProgram } from '../support/program.ts'

/** Runs a process to its end. */
export function ended(argv: readonly string[], stdin: string | Uint8Array): Promise<Outcome> {
  const [program = '', ...args] = argv
  const startedMs = performance.now()
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { stdio: 'pipe' })
    const chunks: { stdout: Buffer[]; stderr: Buffer[] } = { stdout: [], stderr: [] }
    child.stdout.on('data', (chunk: Buffer) => chunks.stdout.push(chunk))
    child.stderr.on('data', (chunk: Buffer) => chunks.stderr.push(chunk))
    child.on('error', reject)
    child.stdin.on('error', () => undefined)
    child.on('close', (code) =>
      resolve({
        kind: 'exited',
        code: code ?? 128,
        stdout: Buffer.concat(chunks.stdout).toString('utf8'),
        stderr: Buffer.concat(chunks.stderr).toString('utf8'),
        durationMs: performance.now() - startedMs,
      }),
    )
    child.stdin.end(stdin)
  })
}

/** Node.js, for a command on a fake node. Its own path may lie in a folder that is empty there. */
export const nodeJs = `/proc/${process.pid}/exe`

const quoted = (text: string) => `'${text.replaceAll("'", `'\\''`)}'`

export interface Machine {
  /** By absolute path, in /etc, /opt, /var/lib or /run. */
  files?: Readonly<Record<string, string>>
  /** sh scripts, which replace this machine's programs of the same name. */
  programs?: Readonly<Record<string, string>>
  /** Lines of sh that run first, for links, rules and modes. */
  setup?: string
  /** Gets all output, so that a test can look for secrets. */
  log?: string[]
}

/**
 * A fake node for one command: this machine in new mount and network namespaces, with changes to /etc, and empty /opt, /var/lib and
 * /run. Nothing is left when the command has ended.
 */
export function machine(name: string, { files = {}, programs = {}, setup = '', log = [] }: Machine): Node {
  const write = (path: string, text: string, mode: string) =>
    `mkdir -p "$(dirname ${quoted(path)})"; printf %s ${quoted(text)} >${quoted(path)}; chmod ${mode} ${quoted(path)}`
  const make = `set -e
export PATH=$PATH:/usr/sbin:/sbin
cd /
mount --make-rprivate /
mount -t tmpfs none /mnt
mkdir /mnt/etc /mnt/work /mnt/bin
mount -t overlay -o lowerdir=/etc,upperdir=/mnt/etc,workdir=/mnt/work none /etc
for dir in /opt /var/lib /run; do mount -t tmpfs none $dir; done
# Without IPv6, because the kernel would add addresses to new links a second later.
echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6
ip link set lo up
${Object.entries(files)
  .map(([path, text]) => write(path, text, '600'))
  .join('\n')}
${Object.entries(programs)
  .map(([program, text]) => write(`/mnt/bin/${program}`, `#!/bin/sh\n${text}\n`, '755'))
  .join('\n')}
${setup}
export PATH=/mnt/bin:$PATH`
  return {
    name,
    async run(command: Command) {
      const script = `${make}\n${command.needsProgram ? placeProgram : ''}\nexec "$@"`
      const outcome = await ended(
        ['unshare', '-m', '-n', 'sh', '-c', script, 'sh', ...command.argv],
        command.stdin ?? '',
      )
      log.push(outcome.stdout, outcome.stderr)
      return outcome
    },
    connect: () => Promise.reject(new Error('a fake node has no connections')),
    reconnect: () => Promise.resolve(),
  }
}
