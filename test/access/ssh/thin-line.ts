import type { Readable, Writable } from 'node:stream'
import { onTestFinished } from 'vitest'

export type ThinLine = ReturnType<typeof thinLine>

const tickMs = 20

/** An uplink that all connections share. It drops nothing: what it can't carry yet waits in one queue. */
export function thinLine(bitsPerSecond: number) {
  const queue: { bytes: Buffer; to: Writable }[] = []
  const line = {
    carriedBytes: 0,
    queuedBytes: 0,
    mostQueuedBytes: 0,
    carry(from: Readable, to: Writable) {
      from.on('data', (bytes: Buffer) => {
        queue.push({ bytes, to })
        line.queuedBytes += bytes.length
        line.mostQueuedBytes = Math.max(line.mostQueuedBytes, line.queuedBytes)
      })
    },
  }
  const timer = setInterval(() => {
    for (let room = (bitsPerSecond / 8) * (tickMs / 1000); room > 0 && queue.length > 0;) {
      const [first] = queue
      const part = first.bytes.subarray(0, room)
      first.to.write(part)
      first.bytes = first.bytes.subarray(part.length)
      if (first.bytes.length === 0) queue.shift()
      room -= part.length
      line.queuedBytes -= part.length
      line.carriedBytes += part.length
    }
  }, tickMs)
  onTestFinished(() => clearInterval(timer))
  return line
}
