import { InputError } from '../errors.ts'
import { maxLevels } from '../nesting.ts'

/** What no file may exceed. docs/reference/limits.md is written from this table. */
export const limits = {
  yamlBytes: { most: 2_000_000, of: 'bytes' },
  yamlLines: { most: 100_000, of: 'lines' },
  yamlTokens: { most: 200_000, of: 'YAML tokens' },
  yamlDocuments: { most: 100, of: 'documents' },
  yamlValues: { most: 200_000, of: 'values, with its aliases (*name) written out' },
  yamlCharacters: { most: 10_000_000, of: 'characters, with its aliases (*name) written out' },
  hosts: { most: 20_000, of: 'entries of hosts, with its ranges written out' },
  groups: { most: 2_000, of: 'groups' },
  memberships: { most: 500_000, of: 'memberships of a host in a group' },
  /** Node.js holds no text of more than 512 MiB. */
  jsonBytes: { most: 500_000_000, of: 'bytes' },
  jsonValues: { most: 12_000_000, of: 'values' },
  /** Each takes 64 bytes of memory, also an empty one. */
  jsonCollections: { most: 3_000_000, of: 'lists and maps' },
  /** zod describes every wrong entry of a map, where it ends a list at the first. */
  jsonKeys: { most: 100_000, of: 'keys in one map' },
  levels: { most: maxLevels, of: 'levels of nesting' },
} as const

export type Limit = (typeof limits)[keyof typeof limits]

/**
 * @param where the file, with its line if that is known
 * @throws InputError that names the limit, when `count` is past it
 */
export function refusePast({ most, of }: Limit, count: number, where: string): void {
  if (count <= most) return
  throw new InputError(`${where} is too large: it has more than ${most.toLocaleString('en')} ${of}`, {
    next: 'Check that this is the right file, and that it is not damaged. docs/limits.md lists the limits',
  })
}
