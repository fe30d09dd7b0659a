import { createHash } from 'node:crypto'
import { open, rename, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { syncFolder } from '../../engine/durable-file.ts'
import { sha256 } from '../../engine/json.ts'
import { CommandFailedError } from './errors.ts'
import type { Command, Node } from './node.ts'
import { nextPieceBytes, toldEveryMs, transferText } from './pieces.ts'
import { mustRun, script, scriptWithInput } from './run.ts'

const readScript = shellFile(import.meta.url, './read-file.sh')
const writeScript = shellFile(import.meta.url, './write-file.sh')
const removeScript = shellFile(import.meta.url, './remove-file.sh')
const sumScript = shellFile(import.meta.url, './sum-file.sh')
const pieceScript = `tail -c "+$2" -- "$1" | head -c "$3" | base64`

const timeoutMs = 60_000
const firstPieceBytes = 256 * 1024
/** etcd's largest database. Nothing that is copied is larger. */
const mostFileBytes = 8 * 1024 ** 3
const pieceTimeoutMs = 120_000

interface FileMeta {
  /** Permission bits: 0o600. */
  mode: number
  uid: number
  gid: number
}

interface RemoteFile extends FileMeta {
  bytes: Uint8Array
  /** Hex, of `bytes`. */
  sha256: string
}

/** Exit codes of these scripts when they refuse. They have changed nothing then. */
const refusals: Readonly<Record<number, string>> = {
  90: 'is not a regular file',
  91: 'was changed by someone else',
  92: 'has no parent folder',
  93: 'arrived incomplete, so the file was not written',
}

/** In base64, with line breaks. */
const encodedBytes = (bytes: number) => Math.ceil(bytes * 1.4) + 1024

/** Reads a file of up to 20 MiB. Links are followed. null: there is no such file. */
export async function readFile(node: Node, path: string): Promise<RemoteFile | null> {
  const { stdout } = await runOnFile(node, path, {
    ...script('read-file', readScript, [path]),
    mode: 'read',
    timeoutMs,
    maxOutputBytes: encodedBytes(20 * 1024 ** 2),
  })
  if (stdout === 'absent\n') return null
  const match = /^([0-7]{1,4}) (\d+) (\d+) (\d+)\n([A-Za-z0-9+/=\n]*)$/.exec(stdout)
  if (!match) throw new FailedError(`${node.name}: ${path}: unexpected output of stat or base64`, { host: node.name })
  const [, mode = '', uid, gid, size, content = ''] = match
  const bytes = Buffer.from(content, 'base64')
  if (bytes.length !== Number(size))
    throw new FailedError(`${node.name}: ${path} changed while it was read`, { host: node.name, next: 'try again' })
  return { bytes, sha256: sha256(bytes), mode: Number.parseInt(mode, 8), uid: Number(uid), gid: Number(gid) }
}

/**
 * Copies a file of any size from a node, in pieces, such as an etcd snapshot. The local file has mode 0600. It appears only when
 * it is complete: its sha256 is the one that the node computed.
 * @param tell hears now and then how far it is: "3.2 of 18.6 MB, about 2 min left"
 */
export async function fetchFile(
  node: Node,
  path: string,
  localPath: string,
  tell?: (amount: string) => void,
): Promise<{ sha256: string; sizeBytes: number }> {
  const reading = { mode: 'read', timeoutMs: pieceTimeoutMs } as const
  const sum = await mustRun(node, { ...script('sum-file', sumScript, [path]), ...reading })
  const [, size, expected] = /^(\d+)\n([0-9a-f]{64})\b/.exec(sum.stdout) ?? []
  if (expected === undefined)
    throw new FailedError(`${node.name}: ${path}: unexpected output of sha256sum`, { host: node.name })
  const sizeBytes = Number(size)
  if (sizeBytes > mostFileBytes)
    throw new FailedError(`${node.name}: ${path} is too large to be copied: ${sizeBytes} bytes`, { host: node.name })
  const changed = () =>
    new FailedError(`${node.name}: ${path} changed while it was copied`, { host: node.name, next: 'try again' })
  const partial = `${localPath}.partial`
  const hash = createHash('sha256')
  const file = await open(partial, 'w', 0o600)
  try {
    // What a command takes on this node without any data: a slow node is no reason for small pieces.
    let leastMs = sum.durationMs
    let [pieceBytes, tookMs, toldAtMs] = [firstPieceBytes, 0, 0]
    for (let offset = 0; offset < sizeBytes;) {
      const args = [path, String(offset + 1), String(pieceBytes)]
      const piece = { ...script('read-piece', pieceScript, args), maxOutputBytes: encodedBytes(pieceBytes) }
      const { stdout, durationMs } = await mustRun(node, { ...piece, ...reading })
      const bytes = Buffer.from(stdout, 'base64')
      if (bytes.length !== Math.min(pieceBytes, sizeBytes - offset)) throw changed()
      hash.update(bytes)
      await file.write(bytes)
      offset += bytes.length
      tookMs += durationMs
      pieceBytes = nextPieceBytes(pieceBytes, durationMs - leastMs)
      leastMs = Math.min(leastMs, durationMs)
      if (tookMs - toldAtMs < toldEveryMs || offset === sizeBytes) continue
      toldAtMs = tookMs
      tell?.(transferText(offset, sizeBytes, tookMs))
    }
    if (hash.digest('hex') !== expected) throw changed()
    await file.sync()
    await rename(partial, localPath)
  } catch (error) {
    await rm(partial, { force: true })
    throw error
  } finally {
    await file.close()
  }
  await syncFolder(dirname(localPath))
  return { sha256: expected, sizeBytes }
}

interface WriteOptions extends FileMeta {
  /** In hex, of the file that is replaced. null: there must be none. */
  expectedSha256Before: string | null
}

/**
 * Replaces a file in one step: other programs see the old file or the new one, never a part. It may run twice. A link is
 * followed and stays a link. The parent folder must exist.
 * @throws FailedError when someone else changed the file. Nothing was written then.
 */
export async function writeFileAtomic(
  node: Node,
  path: string,
  bytes: Uint8Array,
  options: WriteOptions,
): Promise<{ sha256: string }> {
  const after = sha256(bytes)
  const args = [
    path,
    options.expectedSha256Before ?? 'absent',
    after,
    options.mode.toString(8),
    `${options.uid}:${options.gid}`,
  ]
  const command = scriptWithInput('write-file', writeScript, args, bytes)
  await runOnFile(node, path, { ...command, mode: 'write', timeoutMs })
  return { sha256: after }
}

/**
 * Removes a file. A file that is already gone is fine.
 * @param folder also removes its folder, if nothing else is in it
 * @throws FailedError when someone else changed the file. It is still there then.
 */
export async function removeFile(node: Node, path: string, expectedSha256: string, folder = false): Promise<void> {
  const command = script('remove-file', removeScript, [path, expectedSha256, folder ? 'folder' : ''])
  await runOnFile(node, path, { ...command, mode: 'write', timeoutMs })
}

async function runOnFile(node: Node, path: string, command: Command): Promise<{ stdout: string }> {
  try {
    return await mustRun(node, command)
  } catch (error) {
    const refusal = error instanceof CommandFailedError && error.status !== null ? refusals[error.status] : undefined
    if (refusal === undefined) throw error
    throw new FailedError(`${node.name}: ${path} ${refusal}`, {
      host: node.name,
      next: `on ${node.name}, look at the file: ls -l ${path}`,
    })
  }
}
