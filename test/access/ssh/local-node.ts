import { spawn } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import net from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Command, Node, Outcome } from '../../../src/access/ssh/node.ts'
import { visited } from '../../support/program.ts'

/** Replaces systemd-run: runs units in the background, with a folder for each. Only what the prober uses. */
const systemdRun = `#!/bin/sh
while [ "$1" != -- ]; do
  case $1 in --unit=*) unit=\${1#--unit=} ;; --property=WorkingDirectory=*) cd "\${1##*=}" ;; *ms) max=\${1##*=} ;; esac
  shift
done
shift
unit=\${unit%.service} max=$((\${max%ms} / 1000))
mkdir "$UNITS/$unit" 2>/dev/null || { echo "Unit $unit.service already exists." >&2; exit 1; }
setsid sh -c 'echo $$ > "$0/pid"; max=$1; shift; timeout --foreground -s KILL "$max" "$@"; rm -r "$0"' \\
  "$UNITS/$unit" "$max" "$@" >/dev/null 2>&1 </dev/null &
while [ ! -s "$UNITS/$unit/pid" ] && [ -d "$UNITS/$unit" ]; do sleep 0.01; done
`
const systemctl = `#!/bin/sh
for last do :; done
unit=\${last%.service}
case $1 in
  is-active) [ -d "$UNITS/$unit" ] ;;
  stop)
    [ -d "$UNITS/$unit" ] || exit 5
    group=$(cat "$UNITS/$unit/pid")
    kill -s TERM -- "-$group"
    while kill -s 0 -- "-$group" 2>/dev/null; do sleep 0.01; done
    rm -rf "$UNITS/$unit" ;;
  *) exit 0 ;;
esac
`

export interface LocalNode extends Node {
  /** The node's /var/lib. */
  varLib: string
  root: string
  /** The first folder in PATH. */
  bin: string
  /** Runs before each command. It may throw, or return an outcome instead of the command's. */
  before: ((command: Command) => Outcome | undefined) | undefined
  /** Ends the visit of the nodes' program. @returns what /var/lib has then */
  left(): Promise<string[]>
  remove(): void
}

/** This machine as a node, with its own /var/lib and a fake systemd: real shells and coreutils, without SSH. */
export function localNode(name = 'n1'): LocalNode {
  const root = mkdtempSync(join(tmpdir(), 'local-node-'))
  const varLib = join(root, 'lib')
  const bin = join(root, 'bin')
  const units = join(root, 'units')
  for (const folder of [varLib, bin, units]) mkdirSync(folder)
  for (const [program, text] of Object.entries({ 'systemd-run': systemdRun, systemctl })) {
    writeFileSync(join(bin, program), text)
    chmodSync(join(bin, program), 0o755)
  }
  const namespaces = process.getuid?.() === 0 ? ['--mount'] : ['--mount', '--map-root-user']
  const enter = 'mount --bind "$0/lib" /var/lib && mount --bind "$0/bin" /usr/local/sbin && exec "$@"'
  const env = { ...process.env, PATH: `${bin}:${process.env.PATH}`, UNITS: units, LC_ALL: 'C' }
  const nodes = visited([name], () => ({
    name,
    async run(command) {
      const instead = node.before?.(command)
      if (instead) return instead
      return execute(['unshare', ...namespaces, 'sh', '-c', enter, root, ...command.argv], command, env)
    },
  }))
  const node: LocalNode = {
    name,
    varLib,
    root,
    bin,
    before: undefined,
    run: (command) => nodes.get(name).run(command),
    left: () => nodes.close().then(() => readdirSync(varLib)),
    async connect(host, port) {
      return net.connect(port, host)
    },
    async reconnect() {},
    remove: () => rmSync(root, { recursive: true, force: true }),
  }
  return node
}

function execute(argv: readonly string[], command: Command, env: NodeJS.ProcessEnv): Promise<Outcome> {
  const start = performance.now()
  return new Promise((resolve, reject) => {
    const [program = '', ...args] = argv
    const child = spawn(program, args, { env, timeout: command.timeoutMs })
    const out: Buffer[] = []
    const err: Buffer[] = []
    child.stdout.on('data', (chunk: Buffer) => out.push(chunk))
    child.stderr.on('data', (chunk: Buffer) => err.push(chunk))
    child.stdin.on('error', () => {})
    child.stdin.end(command.stdin)
    child.on('error', reject)
    child.on('close', (code, signal) => {
      const texts = {
        stdout: Buffer.concat(out).toString('utf8'),
        stderr: Buffer.concat(err).toString('utf8'),
        durationMs: Math.round(performance.now() - start),
      }
      resolve(
        code === null ? { kind: 'signalled', signal: signal ?? '', ...texts } : { kind: 'exited', code, ...texts },
      )
    })
  })
}
