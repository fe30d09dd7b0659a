/** The operator's line to a lab, made thin and long. All of it is in the lab's own namespaces. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { mustRun } from '../../../src/base/program.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { namespaceOf } from '../../../src/lab/layout.ts'

/** Lets a device send 1 Mbit/s, with the queue of a home router. */
export async function limitRate(namespace: string, device: string): Promise<AsyncDisposable> {
  const tc = (verb: string, ...args: string[]) =>
    mustRun(['tc', '-n', namespace, 'qdisc', verb, 'dev', device, 'root', ...args])
  await tc('add', 'tbf', 'rate', '1mbit', 'burst', '8kb', 'latency', '300ms')
  return { [Symbol.asyncDispose]: async () => void (await tc('del')) }
}

/** Puts 1 Mbit/s and 75 ms in each direction between the operator and the lab's bridge. Then only `end` and `down` are left to do. */
export async function thinAndLongLine(lab: Lab) {
  const bridge = namespaceOf(lab.name, 'bridge')
  const ip = (...args: string[]) => mustRun(['ip', '-n', bridge, ...args])
  const cable = spawn(
    'ip',
    ['netns', 'exec', bridge, 'python3', join(import.meta.dirname, 'delay.py'), '75', 'near', 'far'],
    {
      stdio: ['pipe', 'pipe', 'inherit'],
    },
  )
  const closed = once(cable, 'close')
  await Promise.race([once(cable.stdout, 'data'), closed])
  await ip('link', 'add', 'home', 'up', 'type', 'bridge', 'stp_state', '0', 'forward_delay', '0')
  for (const [device, master] of Object.entries({ operator: 'home', near: 'home', far: 'br0' }))
    await ip('link', 'set', device, 'master', master, 'up')
  for (const device of ['near', 'far']) await limitRate(bridge, device)
  const sentBytes = async (device: string): Promise<number> =>
    JSON.parse(await ip('-s', '-j', 'link', 'show', device))[0].stats64.tx.bytes
  return {
    carried: async () => ({ upBytes: await sentBytes('near'), downBytes: await sentBytes('far') }),
    async end(): Promise<void> {
      cable.stdin.end()
      await closed
    },
  }
}
