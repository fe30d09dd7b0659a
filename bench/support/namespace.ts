import { execFile, spawnSync } from 'node:child_process'
import { promisify } from 'node:util'
import type { Node } from '../../src/access/ssh/node.ts'

/** Creates a network namespace. It lasts as long as the process that holds it. `argv` enters it. */
export async function openNamespace(): Promise<{ argv: string[]; close(): void }> {
  const holder = execFile('unshare', ['--net', 'sh', '-c', 'echo ready; exec sleep 3600'])
  await new Promise((resolve) => holder.stdout?.once('data', resolve))
  return { argv: ['nsenter', `--net=/proc/${holder.pid}/ns/net`, '--'], close: () => holder.kill() }
}

/** Runs a program there. It must end with 0. */
export function within(argv: readonly string[], command: readonly string[], input = ''): string {
  const [program = '', ...args] = [...argv, ...command]
  const { status, stdout, stderr } = spawnSync(program, args, { input, encoding: 'utf8', maxBuffer: 1 << 28 })
  if (status !== 0) throw new Error(`${command.join(' ').slice(0, 100)}: ${stderr}`)
  return stdout
}

/** A node whose commands run there. */
export const nodeIn = (argv: readonly string[]): Node => ({
  name: 'here',
  connect: () => Promise.reject(new Error('this node has no connections')),
  reconnect: () => Promise.resolve(),
  async run(command) {
    const startedMs = performance.now()
    const [program = '', ...args] = [...argv, ...command.argv]
    const running = promisify(execFile)(program, args, { maxBuffer: 1 << 26 })
    running.child.stdin?.end(command.stdin)
    const { stdout, stderr } = await running
    return { kind: 'exited', code: 0, stdout, stderr, durationMs: performance.now() - startedMs }
  },
})
