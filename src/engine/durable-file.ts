import { randomUUID } from 'node:crypto'
import { constants, existsSync } from 'node:fs'
import { type FileHandle, mkdir, open, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { FailedError, messageOf } from '../base/errors.ts'

/** A failed write on the operator's own machine: its disk is full, or the file belongs to someone else. */
export const writeFailed = (path: string, cause: unknown): FailedError =>
  new FailedError(
    `${path} could not be written: ${messageOf(cause)}`,
    {
      next: 'Make sure that the disk is healthy and has free space, then try again. To continue a run: migrate resume',
    },
    cause,
  )

/**
 * Writes the whole file, 0600. After a power cut it has either the old or the new content.
 * @throws FailedError
 */
export async function writeDurably(path: string, content: string | Uint8Array): Promise<void> {
  // In a folder of somebody else's, a name that can be foreseen may exist already, as a link or with other rights.
  const temporary = `${path}.${randomUUID()}.tmp`
  try {
    await writeFile(temporary, content, { flag: 'wx', mode: 0o600, flush: true })
    await rename(temporary, path)
    await syncFolder(dirname(path))
  } catch (cause) {
    await rm(temporary, { force: true }).catch(() => undefined)
    throw writeFailed(path, cause)
  }
}

/**
 * Creates the folder and its missing parents, 0700.
 * @throws FailedError
 */
export async function makeFolder(path: string): Promise<void> {
  try {
    const first = await mkdir(path, { recursive: true, mode: 0o700 })
    if (first !== undefined) await syncFolder(dirname(first))
  } catch (cause) {
    throw writeFailed(path, cause)
  }
}

/** Keeps a folder out of git: backups have secrets, and may be beside an inventory that is committed. */
export async function ignoreInGit(folder: string): Promise<void> {
  const path = join(folder, '.gitignore')
  // If nothing can be written there, no secret can be either.
  if (!existsSync(path)) await writeFile(path, '*\n', { flag: 'wx', mode: 0o600 }).catch(() => undefined)
}

/** A new or renamed file is durable only after its folder is synced. */
export async function syncFolder(path: string): Promise<void> {
  await using folder = await open(path, constants.O_RDONLY | constants.O_DIRECTORY)
  await folder.sync()
}

/** Writes with a single call. A partial write is an error: the rest would need a second one. */
export async function writeOnce(file: FileHandle, bytes: Uint8Array): Promise<void> {
  const { bytesWritten } = await file.write(bytes)
  if (bytesWritten !== bytes.length) throw new Error(`only ${bytesWritten} of ${bytes.length} bytes were written`)
}
