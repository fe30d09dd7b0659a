import { normalize } from 'node:path/posix'
import type { Finding } from '../../engine/model.ts'
import { deletionOf, successorOf } from '../../inventory/dead-nodes.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { changeNodes, isRepair } from '../../model/rules/effects.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, onEachNode, orFine } from '../../model/steps/finding.ts'
import { awaitsRestart, onServers, serversOf } from './flag-checks.ts'

/*
 * kube-proxy with nftables: one move in place and its rollback ran with it, and lost no open connection. Its NAT chains
 * have the priority of iptables' table nat, and the one that was made last runs first, so a boot can change the order.
 * It has no KUBE-FORWARD, and its tables would stay when Cilium replaces it.
 */

const listsNodes = about('inventory-complete', 'the inventory lists every node with its role')

/** @param missing the level of a node that the inventory lacks */
export function inventoryComplete(
  facts: Facts,
  inventory: Inventory,
  missing: 'blocks' | 'warns' = 'blocks',
): Finding[] {
  const unlisted = facts.kube.nodes
    .filter(({ name }) => !inventory.nodes.some((one) => one.name === name))
    .map((node) => {
      const { name, internalIp, ready } = node
      const [live, deletion] = [successorOf(node, facts.kube.nodes), deletionOf(node, facts.kube.nodes)]
      const found = listsNodes.on(name)[missing]
      return live
        ? found(
            `${name} is not Ready, and has the address ${internalIp} of ${live.name}`,
            `a renamed host leaves its old Node behind. Delete it: ${deletion}`,
          )
        : found(
            `${name} (${internalIp}) is a node of the cluster, but not in ${inventory.file}`,
            ready
              ? 'add the node under "nodes" in the inventory'
              : `start the node, and add it under "nodes" in the inventory. If the node is gone for good: ${deletion}`,
          )
    })
  const wrongRoles = inventory.nodes.flatMap(({ name, role: listed }) => {
    const role = facts.nodes[name]?.unit.role
    if (role === undefined || role === listed) return []
    return listsNodes
      .on(name)
      .blocks(
        `${name} runs as ${role}, but the inventory says ${listed}`,
        `set the node's role to ${role} in the inventory`,
      )
  })
  return orFine([...unlisted, ...wrongRoles], listsNodes, `${inventory.nodes.length} nodes`)
}

export const inventoryListsNodes: Rule = {
  checks: [listsNodes],
  about: [...changeNodes, 'frees-stuck-objects'],
  step: 'inventory-complete',
  reads: ['kube', 'unit'],
  onlyAtStart: true,
  find: (now, { inventory, effects }) =>
    inventoryComplete(now, inventory, effects.has('frees-stuck-objects') ? 'warns' : 'blocks'),
  reason:
    'A run changes only the nodes of the inventory, so any other node would stay on the former network. `stuck-pods` only warns, and leaves the pods of such a node alone.',
  remedy: 'Add the node to the inventory, or delete its Node if it is gone for good.',
  restsOn: { own: 'every step that changes a node' },
  examples: [{ fires: { 'inventory.nodes.1.role': 'server' }, remedy: { 'inventory.nodes.1.role': 'agent' } }],
}

const defaultDataDir = '/var/lib/rancher/k3s'

const dataDir = about('k3s-data-dir', 'K3s keeps its data in /var/lib/rancher/k3s')

const otherDataDirs = (facts: Facts): Finding[] =>
  onEachNode(facts, 'k3s', dataDir, ({ flags: { 'data-dir': dir } }, here, { name }) => {
    if (dir === undefined || normalize(`${dir.value}/`) === `${defaultDataDir}/`) return null
    return here.blocks(
      `data-dir is ${dir.value} (${dir.from}), which is not supported`,
      `stay with flannel. Or stop K3s on ${name}, move the folder to ${defaultDataDir}, leave a symlink in its place for the volumes that name it, remove the setting, and reboot`,
    )
  })

const onPath = about('k3s-on-path', 'k3s is on the PATH')

const notOnPath = ({ nodes }: Facts): Finding[] =>
  Object.values(nodes).flatMap(({ name, k3s: { notInPath } }) =>
    notInPath === undefined
      ? []
      : onPath.on(name).blocks(`${notInPath} is not on the PATH`, `on ${name}: ln -s ${notInPath} /usr/local/bin/k3s`),
  )

export const k3sIsFound: Rule = {
  checks: [dataDir, onPath],
  about: ['edits-flags', 'applies-your-values', 'removes-leftovers'],
  step: 'k3s-as-expected',
  reads: ['k3s'],
  when: ({ effects }) => !effects.has('repairs-routing'),
  onlyAtStart: true,
  find: (now, run) => orFine([...otherDataDirs(now), ...(isRepair(run) ? [] : notOnPath(now))], dataDir, 'yes'),
  reason:
    "`migrate` looks for flannel's files, the token and the CNI folders only in K3s' default data directory. It calls `k3s` by its name.",
  remedy: 'Move the folder to its default place, and put the program into `/usr/local/bin`.',
  restsOn: { own: 'the scripts that read a node, and the backups' },
  examples: [
    { fires: { 'a1.k3s.flags.data-dir': { value: '/data/k3s', from: 'config.yaml' } }, remedy: 'undo' },
    { fires: { 'a1.k3s.notInPath': '/opt/bin/k3s' }, remedy: 'undo' },
  ],
}

const whyNot: Readonly<Record<string, string>> = {
  ipvs: 'Beside Cilium, NodePorts then do not reach pods on other nodes (cilium#18610)',
  nftables:
    "kube-proxy's nftables mode was tested only in the move without pod restarts, and without a values file. If Cilium replaced kube-proxy, kube-proxy's nftables tables would stay",
}

const proxyMode = about('kube-proxy-mode', 'kube-proxy uses iptables')

/**
 * K3s itself always chooses iptables; only a person's kube-proxy-arg changes that.
 * @param takesNftables the run is a move in place, and has no later stage
 */
export function kubeProxyMode(facts: Facts, takesNftables = false): Finding[] {
  const off = serversOf(facts).find(({ k3s }) => k3s.flags['disable-kube-proxy']?.value === 'true')
  if (off !== undefined) {
    // kube-proxy still runs, and `flagsInForce` names the edit.
    if (awaitsRestart(facts, 'disable-kube-proxy', 'true')) return []
    const served = facts.kube.cilium.config?.['kube-proxy-replacement'] ?? ''
    return ['true', 'strict'].includes(served)
      ? [proxyMode.fine('Cilium has replaced kube-proxy')]
      : [
          proxyMode.blocks(
            `disable-kube-proxy is set (${off.k3s.flags['disable-kube-proxy']?.from}), and Cilium does not serve Services: another program does, and migrate does not know its rules`,
            'stay with flannel, or let K3s run kube-proxy again before the move',
          ),
        ]
  }
  return onEachNode(facts, 'k3s', proxyMode, (k3s, here, { name, network }) => {
    const flag = k3s.flags['kube-proxy-arg']
    const file = /(?:^|,)(?:--)?config=([^,]+)/.exec(flag?.value ?? '')?.[1]
    if (file !== undefined)
      return here.unknown(
        `kube-proxy on ${name} reads ${file} (${flag?.from}), which can set another mode`,
        `write the settings of ${file} as kube-proxy-arg, without "config", and restart K3s`,
      )
    const mode = [...(flag?.value ?? '').matchAll(/(?:^|,)(?:--)?proxy-mode=([a-z]+)/g)].at(-1)?.[1] ?? 'iptables'
    if (mode === 'nftables' && takesNftables)
      return here.warns(
        `kube-proxy uses nftables (${flag?.from}). kube-proxy's nftables mode was tested in one move only, and without a reboot. A reboot can change the order of kube-proxy's and Cilium's NAT rules`,
        'reboot one node in the trial (before flannel is removed), and then run migrate verify',
      )
    if (mode !== 'iptables')
      return here.blocks(
        `kube-proxy uses ${mode} (${flag?.from}). ${whyNot[mode] ?? 'migrate does not know that mode'}`,
        `remove proxy-mode from kube-proxy-arg, then reboot ${name} to remove the old rules`,
      )
    return network.links.some((link) => link.name === 'kube-ipvs0')
      ? here.blocks(
          `${name} has the interface kube-ipvs0, so kube-proxy uses IPVS, or did before`,
          `reboot ${name}. kube-proxy's flags select iptables mode, so the reboot removes the interface and the old rules for good`,
        )
      : here.fine('yes')
  })
}

export const kubeProxyUsesIptables: Rule = {
  checks: [proxyMode],
  about: ['switches-pods', 'applies-your-values'],
  step: 'k3s-as-expected',
  reads: ['unit', 'k3s', 'network', 'kube'],
  when: (run) => !isRepair(run),
  onlyAtStart: true,
  find: (now, { effects, inventory }) =>
    kubeProxyMode(now, effects.has('adopts-pods') && inventory.cilium.wanted === undefined),
  reason:
    'Beside Cilium, the NodePorts of a kube-proxy with IPVS do not reach pods on other nodes. With nftables, only the move in place without a values file may run, because `migrate` removes only the iptables rules of kube-proxy.',
  remedy: 'Remove `proxy-mode` from `kube-proxy-arg`, and reboot the node.',
  restsOn: { report: 'cilium#18610' },
  examples: [
    { fires: { 'a1.k3s.flags.kube-proxy-arg': { value: 'proxy-mode=ipvs', from: 'config.yaml' } }, remedy: 'undo' },
  ],
}

export const apiReachesPods: Rule = {
  checks: [about('api-reaches-pods', 'the API server can reach pods of Cilium')],
  about: ['switches-pods'],
  step: 'k3s-as-expected',
  reads: ['unit', 'k3s'],
  onlyAtStart: true,
  find(now, _run, here) {
    const mode = serversOf(now)[0]?.k3s.flags['egress-selector-mode']
    if (mode === undefined)
      return here.unknown('no server has an egress-selector-mode', 'check the flags of the servers')
    if (!['pod', 'cluster'].includes(mode.value)) return here.fine(`egress-selector-mode is ${mode.value}`)
    return here.blocks(
      `egress-selector-mode is ${mode.value} (${mode.from}): the API server would not reach webhooks and aggregated APIs`,
      `set egress-selector-mode to agent, the default, ${onServers(now)} and restart K3s`,
    )
  },
  reason:
    "With `egress-selector-mode: pod`, K3s finds a pod's node by the node's range. With `cluster`, it reaches only `cluster-cidr`.",
  remedy: 'Set the flag to `agent`, its default, and restart K3s.',
  restsOn: { report: 'k3s#5857', source: 'K3s v1.37.4, pkg/daemons/control/tunnel.go' },
  examples: [
    {
      fires: { 's1.k3s.flags.egress-selector-mode.value': 'pod' },
      remedy: { 's1.k3s.flags.egress-selector-mode.value': 'agent' },
    },
  ],
}
