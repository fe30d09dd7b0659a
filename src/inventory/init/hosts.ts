import { resolve } from 'node:path'
import { parseHop } from '../../access/ssh/ssh-config.ts'
import type { InventoryFile } from '../schema.ts'

/** A machine that people have named: in a list of another program, or as an argument. It may be no node of the cluster. */
export interface Host {
  /** Its name there. null: only the address is known. */
  name: string | null
  address: string
  ssh: NonNullable<InventoryFile['nodes'][number]['ssh']>
  /** Why ssh may not reach it with these settings alone. */
  note?: string
}

/** `[user@]address[:port]`. null: it is none. */
export function hostOf(text: string): Host | null {
  const hop = parseHop(text)
  if (hop === null) return null
  const { host: address, ...ssh } = hop
  return { name: null, address, ssh }
}

export const isLocal = (address: string): boolean => address === 'localhost' || /^(127\.|::1$)/.test(address)

/** Absolute, because the inventory may be written into another folder. */
export const keyFileOf = (path?: string) => (path === undefined || path.startsWith('~') ? path : resolve(path))
