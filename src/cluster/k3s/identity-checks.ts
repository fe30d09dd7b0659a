/** Whether a restarted K3s is still the same node of the same cluster. */
import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, firstFew, orFine, readAgain } from '../../model/steps/finding.ts'
import { serversOf } from './flag-checks.ts'
import { defaultConfig } from './flag-edits.ts'

type Level = 'blocks' | 'warns'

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
    if (hasId && !nodeId.test(name))
      return check
        .on(name)
        [level](
          `with-node-id is set in ${withId.from}, so a restart of K3s would register ${name} as a new Node`,
          'remove with-node-id from that file',
        )
    const [former, next] = [hasId ? name.replace(nodeId, '') : name, (given?.value ?? host.hostname).toLowerCase()]
    if (former === next) return []
    const cause = given ? `node-name is ${given.value} in ${given.from}` : `the host is now called ${host.hostname}`
    return check
      .on(name)
      [level](
        `${cause}, so a restart of K3s would register ${name} as a new Node, and its pods would end`,
        given ? `change that value to ${former} on ${name}` : `on ${name}, set "node-name: ${former}" in ${config}`,
      )
  })
  return orFine(renamed, check, 'yes')
}

const tokenFiles = { server: 'token', agent: 'agent-token' } as const

export function sameTokens(facts: Facts, level: Level): Finding[] {
  const check = about('k3s-tokens', 'the servers run with the tokens in their configuration')
  const servers = serversOf(facts)
  if (servers.some(({ logins }) => !logins))
    return [check.unsure("the saved facts do not say whether K3s' tokens have changed", readAgain)]
  const named = (has: (node: NodeFacts) => boolean) => firstFew(servers.filter(has).map(({ name }) => name))
  const found = (['server', 'agent'] as const).flatMap((role) => {
    const [changed, unknown] = ['changed', 'unknown'].map((state) => named(({ logins }) => logins?.[role] === state))
    const [flag, file] = [tokenFiles[role], `/var/lib/rancher/k3s/server/${tokenFiles[role]}`]
    // Without an agent token, that file is a link to the server's token, which K3s would take as a new password.
    const fix =
      role === 'server'
        ? `set token there to the content of ${file}. If you have run k3s token rotate, instead give every node the new token, and restart K3s on the servers one at a time`
        : `if ${file} is a symlink there, remove agent-token from the configuration. If it is a regular file, set agent-token to its content`
    if (changed)
      return check[level](
        `the ${flag} in K3s' configuration on ${changed} is not the one that K3s runs with. After a restart, K3s may refuse to start there`,
        fix,
      )
    return unknown
      ? check.unsure(
          `it is not known whether the ${flag} in K3s' configuration on ${unknown} is the one that K3s runs with. With another one, K3s may refuse to start again`,
          `compare it with the end of ${file} yourself`,
        )
      : []
  })
  return orFine(found, check, 'yes')
}
