import { execFile, spawnSync } from 'node:child_process'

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
