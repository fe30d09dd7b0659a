import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import type { Lab } from '../../../src/lab/lab.ts'

/** Runs a client outside the cluster during `work`. It prints a line when it has begun, and JSON when its input ends. */
export async function seenFromOutside<Seen>(
  lab: Lab,
  client: readonly string[],
  work: () => Promise<unknown>,
): Promise<Seen> {
  const child = spawn('nsenter', [`--net=/run/netns/${lab.operatorNamespace}`, '--', ...client], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  if ((await lines.next()).done) throw new Error('the client outside did not start')
  try {
    await work()
  } finally {
    child.stdin.end()
  }
  return JSON.parse((await lines.next()).value ?? '')
}

/** For each URL, the longest time without an answer, in ms. */
export const urlGapsDuring = (lab: Lab, urls: readonly string[], work: () => Promise<unknown>): Promise<number[]> =>
  seenFromOutside(
    lab,
    [process.execPath, fileURLToPath(new URL('./default-k3s/client.ts', import.meta.url)), ...urls],
    work,
  )
