/** A pod with NET_ADMIN can rebuild its network, as KubeVirt's bridge binding does. The API does not show that. */
import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'

/** null: the node did not say. */
export const interfacesSchema = z
  .object({
    /** The uids of the pods whose eth0 is not the veth that flannel made. Empty once a move in place has begun. */
    changed: z.array(z.string()),
    /** The uids of the pods whose eth0 has a lower MTU than its end on flannel's bridge. Absent: none, a move has begun, or older facts. */
    lowerMtu: z.array(z.string()).optional(),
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
    if (text === null) return null
    const lines = text.split('\n').filter(Boolean).sort()
    const changed = lines.filter((line) => !line.endsWith(' mtu'))
    const lowerMtu = lines.filter((line) => line.endsWith(' mtu')).map((line) => line.replace(' mtu', ''))
    return lowerMtu.length === 0 ? { changed } : { changed, lowerMtu }
  },
}
