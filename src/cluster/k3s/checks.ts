import { normalize } from 'node:path/posix'
import ipaddr from 'ipaddr.js'
import type { Finding } from '../../engine/model.ts'
import { deletionOf, successorOf } from '../../inventory/dead-nodes.ts'
import { apiAddress, type Inventory, isLoopback } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, onEachNode, orFine, readAgain } from '../../model/steps/finding.ts'
import { awaitsRestart, onServers } from './flag-checks.ts'
import { runningVersion } from './identity-checks.ts'
import { knownK3sFaults } from './known-faults.ts'
import { isStopped } from './unit.ts'
import { virtualAddressShared, virtualHolders } from './virtual-address.ts'

/*
 * kube-proxy with nftables: one move in place and its rollback ran with it, and lost no open connection. Its NAT chains
 * have the priority of iptables' table nat, and the one that was made last runs first, so a boot can change the order.
 * It has no KUBE-FORWARD, and its tables would stay when Cilium replaces it.
 *
 * egress-selector-mode `pod` finds a pod's node by the node's range, and `cluster` reaches only cluster-cidr
 * (k3s#5857).
 */

/**
 * The inventory lists all nodes of the cluster, with their roles. A node that is missing would keep flannel.
 * @param missing the level of that finding
 */
export function inventoryComplete(
  facts: Facts,
  inventory: Inventory,
  missing: 'blocks' | 'warns' = 'blocks',
): Finding[] {
  const check = about('inventory-complete', 'the inventory lists every node with its role')
  const unlisted = facts.kube.nodes
    .filter(({ name }) => !inventory.nodes.some((one) => one.name === name))
    .map((node) => {
      const { name, internalIp, ready } = node
      const [live, deletion] = [successorOf(node, facts.kube.nodes), deletionOf(node, facts.kube.nodes)]
      const found = check.on(name)[missing]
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
    return check
      .on(name)
      .blocks(
        `${name} runs as ${role}, but the inventory says ${listed}`,
        `set the node's role to ${role} in the inventory`,
      )
  })
  return orFine([...unlisted, ...wrongRoles], check, `${inventory.nodes.length} nodes`)
}

/** A run that was abandoned half-way may have left K3s stopped on some nodes. */
export function k3sRunning(facts: Facts): Finding[] {
  const check = about('k3s-runs', 'K3s runs on every node')
  const stopped = Object.values(facts.nodes).filter(({ unit }) => isStopped(unit))
  const findings = stopped.map(({ name, unit }) =>
    check
      .on(name)
      .blocks(
        `${unit.name} on ${name} is ${unit.activeState}`,
        `start K3s on ${name}: systemctl start --no-block ${unit.name}`,
      ),
  )
  return orFine(findings, check, 'yes')
}

export function k3sVersion(facts: Facts): Finding[] {
  const here = about('k3s-same-version', 'all nodes run the same K3s version')
  const versions = [...new Set(Object.values(facts.nodes).map((node) => runningVersion(facts, node)))]
  return [
    versions.length > 1
      ? here.warns(
          `the nodes run different releases of K3s: ${firstFew(versions)}`,
          'first upgrade all nodes to one release: after two changes at once the cause of a problem is hard to find',
        )
      : here.fine(firstFew(versions)),
    ...knownK3sFaults(facts),
  ]
}

const defaultDataDir = '/var/lib/rancher/k3s'

/** Flannel's files, the token and the CNI directories are looked for in the default data directory only. */
export function dataDirDefault(facts: Facts): Finding[] {
  return Object.values(facts.nodes).map(({ name, k3s }) => {
    const here = about('k3s-data-dir', `K3s keeps its data in ${defaultDataDir}`).on(name)
    const dir = k3s.flags['data-dir']
    return dir === undefined || normalize(`${dir.value}/`) === `${defaultDataDir}/`
      ? here.fine('yes')
      : here.blocks(
          `data-dir is ${dir.value} (${dir.from}), which is not supported`,
          `stay with flannel. Or stop K3s on ${name}, move the folder to ${defaultDataDir}, leave a symlink in its place for the volumes that name it, remove the setting, and reboot`,
        )
  })
}

export function containerdOwn(facts: Facts): Finding[] {
  return Object.values(facts.nodes).map(({ name, k3s }) => {
    const here = about('containerd-config', "containerd's configuration comes from K3s alone").on(name)
    if (k3s.containerdTemplate && k3s.templateKeepsCni)
      return here.warns(
        `${name} has a containerd template that adds to K3s' own configuration, and names no CNI directory. The move was never tested with a custom containerd template`,
        'after the run, test the pods that need that template, such as those with a GPU',
      )
    return k3s.containerdTemplate
      ? here.blocks(
          `${name} has a containerd template, config.toml.tmpl or config-v3.toml.tmpl, in ${k3s.flags['data-dir']?.value ?? defaultDataDir}/agent/etc/containerd. Its CNI directories may not change when flannel is switched off (k3s#7999, k3s#9557)`,
          'remove the template, or only its CNI section if it extends the base template; restart K3s; plan again',
        )
      : here.fine('no template')
  })
}

const whyNot: Readonly<Record<string, string>> = {
  ipvs: 'Beside Cilium, NodePorts then do not reach pods on other nodes (cilium#18610)',
  nftables:
    "kube-proxy's nftables mode was tested only in the move without pod restarts, and without a values file. If Cilium replaced kube-proxy, kube-proxy's nftables tables would stay",
}

/**
 * K3s itself always chooses iptables; only a person's kube-proxy-arg changes that.
 * @param takesNftables the run is a move in place, and has no later stage
 */
export function kubeProxyMode(facts: Facts, takesNftables = false): Finding[] {
  const check = about('kube-proxy-mode', 'kube-proxy uses iptables')
  const off = Object.values(facts.nodes).find(
    ({ unit, k3s }) => unit.role === 'server' && k3s.flags['disable-kube-proxy']?.value === 'true',
  )
  if (off !== undefined) {
    // kube-proxy still runs, and `flagsInForce` names the edit.
    if (awaitsRestart(facts, 'disable-kube-proxy', 'true')) return []
    const served = facts.kube.cilium.config?.['kube-proxy-replacement'] ?? ''
    return ['true', 'strict'].includes(served)
      ? [check.fine('Cilium has replaced kube-proxy')]
      : [
          check.blocks(
            `disable-kube-proxy is set (${off.k3s.flags['disable-kube-proxy']?.from}), and Cilium does not serve Services: another program does, and migrate does not know its rules`,
            'stay with flannel, or let K3s run kube-proxy again before the move',
          ),
        ]
  }
  return Object.values(facts.nodes).map(({ name, k3s, network }) => {
    const here = check.on(name)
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

/** Commands call `k3s` by its name. */
export function k3sInPath(facts: Facts): Finding[] {
  const check = about('k3s-on-path', 'k3s is on the PATH')
  const found = Object.values(facts.nodes).flatMap(({ name, k3s: { notInPath } }) =>
    notInPath === undefined
      ? []
      : [check.on(name).blocks(`${notInPath} is not on the PATH`, `on ${name}: ln -s ${notInPath} /usr/local/bin/k3s`)],
  )
  return orFine(found, check, 'yes')
}

/** In the modes `pod` and `cluster` the API server does not reach Cilium's pods. */
export function egressSelector(facts: Facts): Finding[] {
  const here = about('api-reaches-pods', 'the API server can reach pods of Cilium')
  const server = Object.values(facts.nodes).find((node) => node.unit.role === 'server')
  const mode = server?.k3s.flags['egress-selector-mode']
  if (mode === undefined)
    return [here.unknown('no server has an egress-selector-mode', 'check the flags of the servers')]
  return ['pod', 'cluster'].includes(mode.value)
    ? [
        here.blocks(
          `egress-selector-mode is ${mode.value} (${mode.from}): the API server would not reach webhooks and aggregated APIs`,
          `set egress-selector-mode to agent, the default, ${onServers(facts)} and restart K3s`,
        ),
      ]
    : [here.fine(`egress-selector-mode is ${mode.value}`)]
}

/**
 * Cilium starts before the cluster's DNS, and on agents too: every node needs an address of the API that works there.
 */
export function localApi(facts: Facts, inventory: Inventory): Finding[] {
  const { host, port } = apiAddress(inventory.cilium)
  const check = about('api-address', `every node reaches the API at ${host}:${port}`)
  const fix =
    'in the inventory, under cilium.values, set k8sServiceHost and k8sServicePort to an address that works on every node'
  if (isLoopback(host) && port === 6444)
    return Object.values(facts.nodes).map(({ name, unit, k3s }) => {
      if (k3s.localApi) return check.on(name).fine('yes')
      if (isStopped(unit))
        return check.on(name).unsure(`not tested: K3s is stopped on ${name}`, 'start K3s, then plan again')
      const moved = (['https-listen-port', 'lb-server-port'] as const)
        .filter((key) => k3s.flags[key] !== undefined && k3s.flags[key].from !== 'default')
        .map((key) => `${key} is ${k3s.flags[key]?.value}`)
      const why = moved.length > 0 ? ` (${moved.join(', ')})` : ''
      return check
        .on(name)
        .blocks(`on ${name} the API does not answer at that address${why}, and Cilium needs the API`, fix)
    })
  if (host === 'auto')
    return [check.blocks('"k8sServiceHost: auto" needs a ConfigMap of kubeadm, which K3s does not have', fix)]
  if (isLoopback(host)) {
    const agents = Object.values(facts.nodes).filter((node) => node.unit.role === 'agent')
    const servers = Object.values(facts.nodes).filter((node) => node.unit.role === 'server')
    if (servers.some(({ k3s }) => Number(k3s.flags['https-listen-port']?.value ?? 6443) !== port))
      return [
        check.unknown("on a loopback address, migrate can check only port 6444 and the servers' own API port", fix),
      ]
    if (agents.length > 0)
      return [
        check.blocks(
          `on K3s agents, nothing answers at that address (${firstFew(agents.map((node) => node.name))})`,
          fix,
        ),
      ]
    // With bind-address, K3s listens on loopback too.
    return [
      check.notes(`${host}:${port} answers only on servers. On a K3s agent that joins, Cilium would not start`, fix),
    ]
  }
  if (!ipaddr.isValid(host))
    return [
      check.blocks(
        `${host} is a name. That name may not resolve while Cilium starts, and without the API Cilium does not start`,
        'use an IP address instead',
      ),
    ]
  const tries = (facts.paths ?? []).filter((path) => path.address === host && path.port === port)
  if (tries.length === 0) return [check.unknown('this address was not tested when the facts were saved', readAgain)]
  return tries.map(({ from, outcome }) =>
    outcome === 'open' ? check.on(from).fine('yes') : check.on(from).blocks(`${from} cannot connect: ${outcome}`, fix),
  )
}

/** Pods of programs that announce addresses, such as kube-vip and MetalLB. */
const announcers = /^(kube-vip|metallb-speaker|speaker|kube-vip-ds)(-|$)/

const hostOf = (url: string): string | null => URL.parse(url)?.hostname.replace(/^\[|\]$/g, '') ?? null

/**
 * Load balancers and virtual addresses in front of the cluster: HAProxy, keepalived, kube-vip. The move does not use
 * them, but their health checks notice the outage.
 */
export function virtualAddresses(facts: Facts): Finding[] {
  const check = about('api-load-balancer', 'no load balancer or virtual address is affected')
  // Of several addresses on one interface, any but the node's own may move to another node.
  const own = new Set([
    ...facts.kube.nodes.map(({ internalIp }) => internalIp),
    ...Object.values(facts.nodes).flatMap(({ name, address, network }) => [
      name,
      address,
      ...network.links.flatMap((link) => {
        const all = link.addresses.map((one) => one.split('/')[0] ?? '')
        const ipv4 = all.filter((one) => !one.includes(':'))
        return ipv4.length > 1 ? all.filter((one) => !ipv4.includes(one)) : all
      }),
    ]),
    '127.0.0.1',
  ])
  const joined = Object.values(facts.nodes).flatMap(({ name, k3s }) => {
    const host = hostOf(k3s.flags.server?.value ?? '')
    return host === null || host === '' || own.has(host) ? [] : [{ name, host }]
  })
  const hosts = Map.groupBy(joined, ({ host }) => host)
  const fronts = [...hosts].map(([host, nodes]) =>
    check.warns(
      `${firstFew(nodes.map(({ name }) => name))} reach the API through ${host}, which may be a load balancer or a virtual address`,
      'if that address is a load balancer or a virtual address, it sees the API as down during the announced outage. Afterwards, check that it forwards requests again',
    ),
  )
  const further = [...virtualHolders(facts)]
    .filter(([address, holders]) => !hosts.has(address) && holders.length === 1)
    .map(([address, [holder]]) =>
      check
        .on(holder)
        .notes(
          `${holder} has the additional address ${address}, which may be a virtual address for the API`,
          'if that is a virtual address, it may move or be down while K3s restarts. Afterwards, check that one server has the address',
        ),
    )
  const balancers = onEachNode(facts, 'upkeep', check, ({ units }, here, { name }) => {
    const active = ['haproxy.service', 'keepalived.service'].filter((unit) => units[unit] === 'active')
    return active.length === 0
      ? null
      : here.warns(
          `${active.join(' and ')} runs on ${name}`,
          'check that this program does not move addresses or traffic when its health checks fail during the announced outage',
        )
  })
  const pods = facts.kube.pods.filter((pod) => announcers.test(pod.name))
  const inCluster =
    pods.length === 0
      ? []
      : [
          check.notes(
            `${firstFew([...new Set(pods.map((pod) => pod.owner ?? pod.name))])} announces addresses from inside the cluster`,
            'after the move, test every LoadBalancer address from outside',
          ),
        ]
  return orFine(
    [...virtualAddressShared(facts), ...fronts, ...further, ...balancers, ...inCluster],
    check,
    'none found',
  )
}
