/** A machine of a test: network, mount and PID namespaces. All in them ends with the test, also if that is killed. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { onTestFinished } from 'vitest'
import { raceOptions } from '../../../support/race-detector.ts'
import { connect } from './calls.ts'

export const support = import.meta.dirname
export const standin = `${support}/../../../../standin`
const env = { PATH: '/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin', GORACE: raceOptions }

/** @param built the folder that has the programs of this one as JavaScript */
export async function makeHost(built: string) {
  // Its first process reaps orphans, and ends with its input.
  const first = ['sh', '-c', 'ip link set lo up && echo && cat; exit']
  const holder = spawn('unshare', ['--net', '--mount', '--pid', '--fork', '--mount-proc', ...first], { env })
  const ended = once(holder, 'exit')
  onTestFinished(async () => {
    holder.stdin.end()
    await ended
  })
  const problem = text(holder.stderr)
  if (!(await Promise.race([once(holder.stdout, 'data'), ended.then(() => null)]))) throw new Error(await problem)
  const spaces = `/proc/${holder.pid}/ns`
  const enter = [`--net=${spaces}/net`, `--mount=${spaces}/mnt`, `--pid=${spaces}/pid_for_children`]

  async function run(argv: readonly string[], stdin: string | Uint8Array = '') {
    const child = spawn('nsenter', [...enter, 'setsid', ...argv], { env })
    child.stdin.on('error', () => {}).end(stdin)
    const [stdout, stderr, [code, signal]] = await Promise.all([
      text(child.stdout),
      text(child.stderr),
      once(child, 'exit'),
    ])
    return { code: code ?? signal, stdout: stdout.trimEnd(), stderr: stderr.trimEnd() }
  }
  async function must(argv: readonly string[], stdin = '') {
    const { code, stdout, stderr } = await run(argv, stdin)
    if (code !== 0) throw new Error(`${argv.join(' ').slice(0, 300)} ended with ${code}: ${stderr} ${stdout}`)
    return stdout
  }
  return {
    pid: holder.pid,
    run,
    must,
    sh: (script: string, stdin = '') => must(['sh', '-ec', script], stdin),
    /** Where the test finds a file of this host. */
    path: (file: string) => `/proc/${holder.pid}/root${file}`,
    /** Starts a program of this folder that serves calls. `before`: the command that runs it. */
    start(name: string, args: string[], before: string[] = []) {
      const argv = [...enter, ...before, process.execPath, `${built}/${name}.mjs`, ...args]
      return connect(spawn('nsenter', argv, { env, stdio: ['ignore', 'ignore', 'pipe', 'ipc'] }))
    },
  }
}
export type Host = Awaited<ReturnType<typeof makeHost>>
