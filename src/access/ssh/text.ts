import { isUtf8 } from 'node:buffer'

/** How many bytes the UTF-8 character at `at` has (Unicode, table 3-7); 0: none begins there. */
function lengthAt(bytes: Uint8Array, at: number): number {
  const [lead = 0, second = 0] = [bytes[at], bytes[at + 1]]
  if (lead < 0x80) return 1
  const length = lead < 0xc2 || lead > 0xf4 ? 0 : lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4
  const least = lead === 0xe0 ? 0xa0 : lead === 0xf0 ? 0x90 : 0x80
  const most = lead === 0xed ? 0x9f : lead === 0xf4 ? 0x8f : 0xbf
  if (second < least || second > most) return 0
  for (let next = 2; next < length; next++) if (((bytes[at + next] ?? 0) & 0xc0) !== 0x80) return 0
  return length
}

/**
 * Bytes as text, without losing any. A byte that is not UTF-8, such as an ü in Latin-1, becomes the character U+DC00 + byte, as
 * in Python (PEP 383). No UTF-8 text has such a character, JSON keeps it, and `bytesOf` turns it back into the byte.
 */
export function textOf(bytes: Uint8Array): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  if (isUtf8(buffer)) return buffer.toString('utf8')
  // In one pass: a hostile node may send nothing but such bytes.
  const units = new Uint16Array(buffer.length)
  let count = 0
  for (let at = 0, length = 0; at < buffer.length; at += length || 1) {
    length = lengthAt(buffer, at)
    const lead = buffer[at] ?? 0
    if (length <= 1) units[count++] = length === 0 ? 0xdc00 + lead : lead
    else {
      let code = lead & (0xff >> (length + 1))
      for (let next = 1; next < length; next++) code = (code << 6) | ((buffer[at + next] ?? 0) & 0x3f)
      if (code > 0xffff) units[count++] = 0xd7c0 + (code >> 10)
      units[count++] = code > 0xffff ? 0xdc00 + (code & 0x3ff) : code
    }
  }
  return Buffer.from(units.buffer, 0, count * 2).toString('utf16le')
}

/** The bytes that `textOf` was given. */
export function bytesOf(text: string): Buffer {
  if (text.isWellFormed()) return Buffer.from(text)
  // With the flag `u`, halves of a surrogate pair do not match.
  const parts = text.split(/([\udc80-\udcff]+)/u)
  // As Latin-1, each character gives its lower byte.
  return Buffer.concat(parts.map((part, index) => Buffer.from(part, index % 2 === 0 ? 'utf8' : 'latin1')))
}
