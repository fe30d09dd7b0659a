/** Whether a restarted K3s is still the same node of the same cluster. */
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type About, about, firstFew, namesOf, orFine, readAgain } from '../../model/steps/finding.ts'
import { serversOf } from './flag-checks.ts'
import { defaultConfig } from './flag-edits.ts'

/** `harms` in an incident that only a restart of K3s ends. There, the owner may accept what otherwise must be repaired first. */
export type Level = 'blocks' | 'harms'

export const stops = (check: About, level: Level, names: readonly string[], detail: string, fix: string): Finding =>
  level === 'harms' ? check.harms(names, detail, fix) : check.blocks(detail, fix)

/** K3s adds it with `with-node-id`: pkg/agent/config/config.go. */
const nodeId = /-[0-9a-f]{8}$/

/** At each start, K3s takes `node-name` or else the hostname, in lower case. Another name is another Node (k3s#6335). */
export function sameNodeNames({ nodes, kube }: Facts, level: Level): Finding[] {
  const check = about('k3s-node-name', 'a restart of K3s keeps the name of each node')
  // A name that the cluster lacks has a finding of its own.
  const known = Object.values(nodes).filter(({ name }) => kube.nodes.some((node) => node.name === name))
  // This flag has a default, so only older facts lack it. They lack `node-name` too.
  if (known.some(({ k3s }) => k3s.flags['with-node-id'] === undefined))
    return [check.unsure("the saved facts lack K3s' flag node-name", readAgain)]
  const renamed = known.flatMap(({ name, host, k3s: { flags, config = defaultConfig } }) => {
    const [given, withId] = [flags['node-name'], flags['with-node-id']]
    const hasId = withId?.value === 'true'
    const renames = (detail: string, fix: string) => stops(check.on(name), level, [`node-renamed:${name}`], detail, fix)
    if (hasId && !nodeId.test(name))
      return renames(
        `with-node-id is set in ${withId.from}, so a restart of K3s would register ${name} as a new Node`,
        'remove with-node-id from that file',
      )
    const [former, next] = [hasId ? name.replace(nodeId, '') : name, (given?.value ?? host.hostname).toLowerCase()]
    if (former === next) return []
    const cause = given ? `node-name is ${given.value} in ${given.from}` : `the host is now called ${host.hostname}`
    return renames(
      `${cause}, so a restart of K3s would register ${name} as a new Node, and its pods would end`,
      given ? `change that value to ${former} on ${name}` : `on ${name}, set "node-name: ${former}" in ${config}`,
    )
  })
  return orFine(renamed, check, 'yes')
}

const tokenFiles = { server: 'token', agent: 'agent-token' } as const

const roles = ['server', 'agent'] as const
const tokensSame = about('k3s-tokens', 'the servers run with the tokens in their configuration')

const serversWhere = (facts: Facts, role: (typeof roles)[number], state: 'changed' | 'unknown'): string[] =>
  serversOf(facts).flatMap(({ name, logins }) => (logins?.[role] === state ? name : []))

export function sameTokens(facts: Facts, level: Level): Finding[] {
  if (serversOf(facts).some(({ logins }) => !logins))
    return [tokensSame.unsure("the saved facts do not say whether K3s' tokens have changed", readAgain)]
  const found = roles.flatMap((role) => {
    const changed = serversWhere(facts, role, 'changed')
    const [flag, file] = [tokenFiles[role], `/var/lib/rancher/k3s/server/${tokenFiles[role]}`]
    // Without an agent token, that file is a link to the server's token, which K3s would take as a new password.
    const fix =
      role === 'server'
        ? `set token there to the content of ${file}. If you have run k3s token rotate, instead give every node the new token, and restart K3s on the servers one at a time`
        : `if ${file} is a symlink there, remove agent-token from the configuration. If it is a regular file, set agent-token to its content`
    if (changed.length > 0)
      return stops(
        tokensSame,
        level,
        namesOf('token-changed', changed),
        `the ${flag} in K3s' configuration on ${firstFew(changed)} is not the one that K3s runs with. After a restart, K3s may refuse to start there`,
        fix,
      )
    return []
  })
  return found.length > 0 || tokensKnown(facts).length > 0 ? found : [tokensSame.fine('yes')]
}

/** Not for a rollback, which must restart K3s also on a server whose files are damaged. */
export const tokensKnown = (facts: Facts): Finding[] =>
  roles.flatMap((role) => {
    const unknown = serversWhere(facts, role, 'unknown')
    return unknown.length === 0
      ? []
      : tokensSame.harms(
          namesOf('token-unknown', unknown),
          `it is not known whether the ${tokenFiles[role]} in K3s' configuration on ${firstFew(unknown)} is the one that K3s runs with. With another one, K3s may refuse to start again`,
          `compare it with the end of /var/lib/rancher/k3s/server/${tokenFiles[role]} yourself`,
        )
  })
