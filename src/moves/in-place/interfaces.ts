/** A pod with NET_ADMIN can rebuild its network, as KubeVirt's bridge binding does. The API does not show that. */
import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'

/** null: the node did not say. */
export const interfacesSchema = z
  .object({
    /** The uids of the pods whose eth0 is not the veth that flannel made. Empty once a move in place has begun. */
    changed: z.array(z.string()),
  })
  .nullable()
type Interfaces = z.infer<typeof interfacesSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    /** Absent in facts of an older version. */
    interfaces?: Interfaces
  }
}

export const interfacesFamily: Family<Interfaces> = {
  script: shellFile(import.meta.url, './read-interfaces.sh'),
  parse(sections) {
    const text = sections.optional('interfaces.changed')
    return text === null ? null : { changed: text.split('\n').filter(Boolean).sort() }
  },
}
