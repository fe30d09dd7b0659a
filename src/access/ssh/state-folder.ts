import { createHash } from 'node:crypto'

/** Everything that migrate keeps on a node is in this folder, readable only for root. Each run has a folder in it. */
export const stateFolder = '/var/lib/cni-migrate'

/** A text as part of a unit's or folder's name. Different texts get different names. */
function nameOf(text: string): string {
  const plain = text.replace(/[^A-Za-z0-9_-]/g, '_')
  if (plain === text && text.length <= 64) return text
  return `${plain.slice(0, 64)}-${createHash('sha256').update(text).digest('hex').slice(0, 8)}`
}

export const runFolder = (run: string) => `${stateFolder}/${nameOf(run)}`

/** The name of a transient systemd unit on a node. `what`: `guard` or `probe`. */
export const unitName = (run: string, what: string) => `cni-migrate-${nameOf(run)}-${what}`
