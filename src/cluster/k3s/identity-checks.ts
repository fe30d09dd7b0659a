/** Whether a restarted K3s is still the same node of the same cluster. */
import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, namesOf, onEachNode, orFine, readAgain } from '../../model/steps/finding.ts'
import { serversOf } from './flag-checks.ts'
import { defaultConfig } from './flag-edits.ts'
import { addressSame, startFails } from './node-address.ts'

/** The release that the node's kubelet last reported. `k3s.version` is that of the program on disk. */
export const runningVersion = ({ kube }: Facts, { name, k3s }: NodeFacts): string =>
  kube.nodes.find((node) => node.name === name)?.kubeletVersion ?? k3s.version

const programSame = about('k3s-program-on-disk', 'a restart of K3s starts the release that runs now')

function sameProgram(facts: Facts): Finding[] {
  const others = Object.values(facts.nodes).filter((node) => runningVersion(facts, node) !== node.k3s.version)
  const [first] = others
  if (first === undefined) return [programSame.fine('yes')]
  const running = runningVersion(facts, first)
  const names = others.map(({ name }) => name)
  return [
    programSame.harms(
      namesOf('k3s-release-changes', names),
      `a restart would change the release of K3s on ${firstFew(names)}, and no rollback undoes that. ${first.name} runs ${running}, but has ${first.k3s.version} on disk`,
      `finish that upgrade first: restart K3s on those nodes one at a time, servers first. Or put the program of ${running} back`,
    ),
  ]
}

const containersGoOn = about('k3s-stop-keeps-containers', 'containers keep running when K3s stops')

function containersSurviveStop(facts: Facts): Finding[] {
  return onEachNode(facts, 'unit', containersGoOn, (unit, here, { name }) => {
    const { killMode, killers = [] } = unit
    if (killMode === undefined)
      return here.unsure(`the saved facts of ${name} lack KillMode of ${unit.name}`, readAgain)
    const dropIn = `/etc/systemd/system/${unit.name}.service.d/10-kill-mode.conf`
    if (killMode !== 'process')
      return here.blocks(
        `${unit.name} on ${name} has KillMode=${killMode}: systemd would ${killMode === 'none' ? 'not stop K3s' : 'kill every container with K3s'}`,
        `write "[Service]" and "KillMode=process" on two lines into ${dropIn}, then: systemctl daemon-reload`,
      )
    return killers.length === 0
      ? here.fine('KillMode=process')
      : here.blocks(
          `when ${unit.name} on ${name} stops, systemd runs ${killers.join(' and ')}, which kills every container`,
          `remove ExecStop and ExecStopPost from the unit on ${name}, then: systemctl daemon-reload`,
        )
  })
}

const nameSame = about('k3s-node-name', 'a restart of K3s keeps the name of each node')

/** K3s adds it with `with-node-id`: pkg/agent/config/config.go. */
const nodeId = /-[0-9a-f]{8}$/

/** At each start, K3s takes `node-name` or else the hostname, in lower case. Another name is another Node (k3s#6335). */
function sameNodeNames({ nodes, kube }: Facts): Finding[] {
  // A name that the cluster lacks has a finding of its own.
  const known = Object.values(nodes).filter(({ name }) => kube.nodes.some((node) => node.name === name))
  // This flag has a default, so only older facts lack it. They lack `node-name` too.
  if (known.some(({ k3s }) => k3s.flags['with-node-id'] === undefined))
    return [nameSame.unsure("the saved facts lack K3s' flag node-name", readAgain)]
  const renamed = known.flatMap(({ name, host, k3s: { flags, config = defaultConfig } }) => {
    const [given, withId] = [flags['node-name'], flags['with-node-id']]
    const hasId = withId?.value === 'true'
    const renames = (detail: string, fix: string) => nameSame.on(name).harms([`node-renamed:${name}`], detail, fix)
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
  return orFine(renamed, nameSame, 'yes')
}

const tokenFiles = { server: 'token', agent: 'agent-token' } as const

const roles = ['server', 'agent'] as const
const tokensSame = about('k3s-tokens', 'the servers run with the tokens in their configuration')

const serversWhere = (facts: Facts, role: (typeof roles)[number], state: 'changed' | 'unknown'): string[] =>
  serversOf(facts).flatMap(({ name, logins }) => (logins?.[role] === state ? name : []))

function sameTokens(facts: Facts): Finding[] {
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
    if (changed.length === 0) return []
    return tokensSame.harms(
      namesOf('token-changed', changed),
      `the ${flag} in K3s' configuration on ${firstFew(changed)} is not the one that K3s runs with. After a restart, K3s may refuse to start there`,
      fix,
    )
  })
  return found.length > 0 || tokensKnown(facts).length > 0 ? found : [tokensSame.fine('yes')]
}

/** Not for an incident, which must restart K3s also on a server whose files are damaged. */
const tokensKnown = (facts: Facts): Finding[] =>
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

export const sameK3sStarts: Rule = {
  checks: [programSame, nameSame, containersGoOn],
  accepts: {
    'k3s-release-changes:NODE': 'that node restarts with another release of K3s',
    'node-renamed:NODE': 'that node registers as a new Node, and its pods end',
  },
  about: ['restarts-k3s'],
  step: 'restart-harmless',
  reads: ['unit', 'k3s', 'host', 'kube'],
  find: (now) => [...sameProgram(now), ...sameNodeNames(now), ...containersSurviveStop(now)],
  reason:
    'A restart runs the program that is on disk, and takes the hostname or `node-name` as the name of the Node. Without `KillMode=process`, or with a script that runs at its stop, it also ends every container.',
  remedy: 'Finish the upgrade first, set `node-name` to the present name, or restore the unit.',
  restsOn: { report: 'k3s#6335', source: 'K3s v1.37.4, install.sh and pkg/agent/config/config.go' },
  examples: [
    {
      fires: { 's1.k3s.version': 'v1.34.11+k3s1', 'a1.k3s.version': 'v1.34.11+k3s1' },
      remedy: { 'kube.nodes.*.kubeletVersion': 'v1.34.11+k3s1' },
    },
    {
      fires: { 'a1.host.hostname': 'other' },
      remedy: { 'a1.k3s.flags.node-name': { value: 'a1', from: 'config.yaml' } },
    },
    { fires: { 'a1.unit.killMode': 'control-group' }, remedy: 'undo' },
  ],
}

export const k3sStartsAgain: Rule = {
  checks: [tokensSame, addressSame],
  accepts: {
    'token-changed:NODE': 'K3s restarts on that server with another token, and may refuse to start',
    'token-unknown:NODE': 'K3s restarts on that server although its token could not be compared with the one in force',
    'k3s-start-fails:NODE': 'K3s restarts there, and does not start again',
  },
  about: ['restarts-k3s'],
  step: 'restart-harmless',
  reads: ['unit', 'k3s', 'logins', 'network', 'kube'],
  final: true,
  find: (now, { isIncident }) => [
    ...sameTokens(now),
    ...(isIncident ? [] : tokensKnown(now)),
    ...onEachNode(now, 'k3s', addressSame, (_, here, node) => startFails(now, node, here)),
  ],
  reason:
    'A server refuses to start with another `token` or `agent-token` than the one in force. `migrate` compares them on the server. Without `node-ip`, K3s also refuses an interface in `flannel-iface` that has several addresses.',
  remedy: 'Put the former token back, or set `node-ip`.',
  restsOn: { source: 'K3s v1.37.4, pkg/cluster/storage.go, and GetIPFromInterface in pkg/util/net.go' },
  examples: [{ fires: { 's1.logins.server': 'changed' }, remedy: 'undo' }],
}
