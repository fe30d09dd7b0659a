/**
 * Files that decide what runs as root on the nodes: only the operator and root may be able to change them. The file that
 * is checked is the one that is read. Who can change its folder can only choose among the operator's own files.
 */
import type { Stats } from 'node:fs'
import { open, stat } from 'node:fs/promises'
import { InputError } from '../base/errors.ts'
import { readSaved } from '../base/files/read.ts'

/** The operator, root, and who called sudo. */
function isTrusted(uid: number): boolean {
  const self = process.getuid?.()
  return self === undefined || uid === 0 || uid === self || (self === 0 && process.env.SUDO_UID === String(uid))
}

/** @throws InputError when anyone else can change the file or folder that was opened at `path` */
export function refuseOthers(path: string, found: Stats): void {
  // /dev/null and terminals: what they say is nobody's file.
  if (found.isCharacterDevice()) return
  const { mode, uid, gid } = found
  // Most systems give each user a group of the same number, and let it write.
  const others = gid === uid && uid !== 0 ? 0o002 : 0o022
  const isSticky = found.isDirectory() && (mode & 0o1000) !== 0
  if ((mode & others) !== 0 && !isSticky) {
    throw new InputError(`${path} can be written by other users (mode ${(mode & 0o777).toString(8)})`, {
      next: `Check that nobody else has changed the file, then: chmod go-w ${path}`,
    })
  }
  if (!isTrusted(uid)) {
    throw new InputError(`${path} belongs to user ${uid}, who can change it`, {
      next: `Check that nobody else has changed the file, then: sudo chown ${process.getuid?.()} ${path}`,
    })
  }
}

/** The same for a folder, and for what another program reads. Does nothing when it does not exist. */
export async function refuseWritableByOthers(path: string): Promise<void> {
  const found = await stat(path).catch(() => null)
  if (found !== null) refuseOthers(path, found)
}

/**
 * Reads a whole file.
 * @throws InputError when anyone else can change it; the system's error when it cannot be read
 */
export async function readOwnFile(path: string): Promise<Buffer> {
  await using file = await open(path)
  refuseOthers(path, await file.stat())
  return await file.readFile()
}

/**
 * Reads and parses a file that migrate has saved.
 * @param says what is wrong, if the system refuses the file or `parse` throws
 * @throws InputError
 */
export function readOwnSaved<T>(
  path: string,
  parse: (bytes: Buffer) => T,
  says: (cause: unknown) => string,
  next: string,
): T {
  try {
    return parse(readSaved(path, refuseOthers))
  } catch (cause) {
    throw cause instanceof InputError ? cause : new InputError(says(cause), { next }, cause)
  }
}
