import { randomBytes } from 'node:crypto'
import { PassThrough } from 'node:stream'
import { Semaphore } from 'async-mutex'
import type { Awaited } from './node.ts'
import { leastPieceBytes, nextPieceBytes, toldEveryMs, transferText } from './pieces.ts'

/** A command's input of more than this is an upload. */
export const uploadFromBytes = 256 * 1024
/** Their smallest pieces together take a second at 1 Mbit/s, however many nodes there are. */
const uploadsAtOnce = 4

/**
 * Hands pieces to a command, and writes a receipt for each to stderr. A piece is a line with its size, and then its bytes. Some
 * `head`s read ahead, which does no harm: nothing more comes before the receipt.
 */
const receiver = 'while read -r bytes; do head -c "$bytes" || exit; printf %s "$0" >&2; done | "$@"'

/** The large input of one command. */
export class Upload {
  readonly node: string
  readonly what: string
  readonly bytes: Uint8Array
  /** What the node has confirmed. */
  arrivedBytes = 0
  private readonly input = new PassThrough()
  private readonly receipt = `<${randomBytes(9).toString('base64url')}>`
  private readonly arrived = Promise.withResolvers<void>()
  private pieceBytes = 0
  private sentAtMs = 0
  private heard = ''

  constructor(node: string, what: string, bytes: Uint8Array) {
    this.node = node
    this.what = what
    this.bytes = bytes
  }

  /** The command, as it must be run to get these pieces. */
  around(argv: readonly string[]): string[] {
    return ['sh', '-c', receiver, this.receipt, ...argv]
  }

  /** @param first goes before the pieces @returns the command's stdin */
  begin(first: Uint8Array | undefined): PassThrough {
    if (first) this.input.write(first)
    this.send(leastPieceBytes)
    return this.input
  }

  /** Takes the command's stderr. @returns whether a piece has arrived */
  hear(chunk: Buffer): boolean {
    const text = this.heard + chunk.toString('latin1')
    this.heard = text.slice(1 - this.receipt.length)
    if (!text.includes(this.receipt) || this.input.writableEnded) return false
    this.arrivedBytes += this.pieceBytes
    if (this.arrivedBytes < this.bytes.length)
      this.send(nextPieceBytes(this.pieceBytes, performance.now() - this.sentAtMs))
    else {
      this.input.end()
      this.arrived.resolve()
    }
    return true
  }

  get hasArrived(): Promise<void> {
    return this.arrived.promise
  }

  withoutReceipts(stderr: string): string {
    return stderr.replaceAll(this.receipt, '')
  }

  private send(bytes: number): void {
    const piece = this.bytes.subarray(this.arrivedBytes, this.arrivedBytes + bytes)
    this.pieceBytes = piece.length
    this.sentAtMs = performance.now()
    this.input.write(Buffer.concat([Buffer.from(`${piece.length}\n`), piece]))
  }
}

/** This machine's line, which the uploads to all nodes share. */
export class Uplink {
  private readonly places = new Semaphore(uploadsAtOnce)
  private readonly tell: (awaited: Awaited) => void
  /** In the order in which they came. */
  private readonly open = new Set<Upload>()
  /** Since the line was last idle. */
  private endedBytes = 0
  private reminder: NodeJS.Timeout | undefined

  /** @param tell hears how far all uploads together are */
  constructor(tell: (awaited: Awaited) => void) {
    this.tell = tell
  }

  /** Calls `run` when it is this upload's turn. The next has its turn when this one has arrived, or `run` has ended. */
  async carry<Result>(upload: Upload, run: () => Promise<Result>): Promise<Result> {
    if (this.open.size === 0) this.beginTelling()
    this.open.add(upload)
    const [, release] = await this.places.acquire()
    const end = () => {
      if (!this.open.delete(upload)) return
      this.endedBytes += upload.arrivedBytes
      if (this.open.size === 0) clearInterval(this.reminder)
      release()
    }
    void upload.hasArrived.then(end)
    return await run().finally(end)
  }

  private beginTelling(): void {
    const sinceMs = performance.now()
    this.endedBytes = 0
    this.reminder = setInterval(() => {
      const uploads = [...this.open]
      const [first] = uploads
      if (first === undefined) return
      const sum = (bytesOf: (upload: Upload) => number) =>
        uploads.reduce((bytes, upload) => bytes + bytesOf(upload), this.endedBytes)
      const [doneBytes, totalBytes] = [sum(({ arrivedBytes }) => arrivedBytes), sum(({ bytes }) => bytes.length)]
      const nodes = new Set(uploads.map(({ node }) => node)).size
      const waitedMs = Math.round(performance.now() - sinceMs)
      const doing = `sending ${first.what}${nodes > 1 ? ` to ${nodes} nodes` : ''}`
      this.tell({ node: first.node, what: `${doing}, ${transferText(doneBytes, totalBytes, waitedMs)}`, waitedMs })
    }, toldEveryMs)
  }
}
