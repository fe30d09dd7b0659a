/**
 * Whether the tokens in a server's configuration are those in its `server/cred/passwd`. With another server token, K3s can't
 * decrypt its datastore. With another agent token, it rewrites that file, which is then newer than the datastore, and the start
 * after that fails. Source: K3s pkg/cluster/bootstrap.go, pkg/daemons/control/deps/deps.go; k3s#11014, #4910.
 */
import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'

const compared = z.enum(['same', 'changed', 'unknown'])

/** null on agents. */
export const loginsSchema = z.object({ server: compared, agent: compared }).nullable()
type Logins = z.infer<typeof loginsSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    logins?: Logins
  }
}

export const loginsFamily: Family<Logins> = {
  script: shellFile(import.meta.url, './read-logins.sh'),
  parse(sections) {
    if (sections.get('logins.compared') === null) return null
    const [server, agent] = sections.lines('logins.compared')
    return loginsSchema.parse({ server, agent })
  },
}
