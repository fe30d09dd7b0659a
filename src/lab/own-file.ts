/** A file of one node, written before its first boot. Without `uid` its owner is root. */
export interface OwnFile {
  path: string
  content: string | Uint8Array
  mode: number
  uid?: number
}
