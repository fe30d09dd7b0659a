import { duration } from '../../base/duration.ts'
import { backupBytes } from '../../cluster/datastore/kind.ts'
import { evictionBytes, inMiB, MiB } from '../../cluster/host/disk-room.ts'
import { workloadForKubectl } from '../../cluster/pods/workload.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, onEachNode, orFine, readAgain } from '../../model/steps/finding.ts'

const usualDifferenceMs = 2_000
const maxDifferenceMs = 60_000

export const clocksAgree: Rule = {
  checks: [about('clocks', "the nodes' clocks agree")],
  about: ['switches-pods'],
  step: 'hosts-fit',
  reads: ['host'],
  onlyAtStart: true,
  find({ nodes }, _run, here) {
    const offsets = Object.values(nodes).map((node) => node.host.clockOffsetMs)
    const differenceMs = Math.max(...offsets) - Math.min(...offsets)
    const found = `the clocks differ by ${duration(differenceMs)}`
    if (differenceMs <= usualDifferenceMs) return here.fine(found)
    const fix = 'synchronise them with chrony or systemd-timesyncd: tokens and certificates depend on the time'
    return differenceMs > maxDifferenceMs ? here.blocks(found, fix) : here.warns(found, fix)
  },
  reason:
    "An API server refuses a new pod's token if it was issued more than a minute in its future. From 2 s on, this rule warns.",
  remedy: 'Synchronise the clocks with chrony or systemd-timesyncd.',
  restsOn: { own: "Cilium's pods, which get new tokens" },
  examples: [{ fires: { 'a1.host.clockOffsetMs': 90_000 }, remedy: { 'a1.host.clockOffsetMs': 20 } }],
}

/** An estimate, for the layers both packed and unpacked. */
const imagesBytes = 1280 * MiB

export const disksHaveRoom: Rule = {
  checks: [about('disk-space', 'the disks have enough free space')],
  about: ['installs-cilium'],
  step: 'hosts-fit',
  reads: ['unit', 'k3s', 'host', 'etcd', 'kube'],
  onlyAtStart: true,
  find(now, { inventory }, check) {
    const found = onEachNode(now, 'host', check, ({ disks }, here, node) => {
      const forBackup = node.name === inventory.lifeboat ? backupBytes(now, node.name) : 0
      const neededBytes = imagesBytes + (forBackup ?? 0)
      const tooFull = disks.flatMap((disk) => {
        const limitBytes = evictionBytes(now, node, disk)
        const lackingBytes = neededBytes + limitBytes - disk.freeBytes
        if (lackingBytes <= 0) return []
        return here.blocks(
          `${disk.path} has ${inMiB(disk.freeBytes)} free and needs ${inMiB(neededBytes)} for Cilium's images${forBackup ? " and the datastore's backup" : ''}${limitBytes > 0 ? `. Another ${inMiB(limitBytes)} must stay free, or the kubelet evicts pods` : ''}`,
          `free some space on ${disk.path}: ${Math.ceil(lackingBytes / MiB)} MiB or more`,
        )
      })
      const sizeUnknown = here.unsure(
        "the size of the datastore is not known, so migrate can't tell how much space its backup needs",
        'make sure that twice the size of /var/lib/rancher/k3s/server/db is free',
      )
      return forBackup === null ? [sizeUnknown, ...tooFull] : tooFull
    })
    return orFine(found, check, "there is space for Cilium's images and the datastore's backup")
  },
  reason:
    "Every node needs space for Cilium's images, and one server for the datastore's backup. Neither may make a kubelet evict pods.",
  remedy: 'Free as much space as the finding says.',
  restsOn: { own: 'the step images, and the backups' },
  examples: [{ fires: { 'a1.host.disks.0.freeBytes': 1e9 }, remedy: 'undo' }],
}

const upgraders =
  /^(apt-daily-upgrade|dnf-automatic|dnf-automatic-install|dnf5-automatic|transactional-update|rpm-ostreed-automatic|update-engine|zincati|locksmithd|nixos-upgrade)\./

const noUpgrade = about('automatic-upgrades', 'no automatic upgrade can start during the run')

/** Programs in pods that add, remove or reboot nodes, or restart K3s with another version, and how to pause them. */
const inCluster: readonly { name: RegExp; does: string; pause: (namespace: string, workload: string) => string }[] = [
  {
    name: /^kured(-|$)/,
    does: 'reboots nodes by itself',
    pause: (namespace, workload) =>
      `kubectl -n ${namespace} annotate ${workload} weave.works/kured-node-lock='{"nodeID":"manual"}'`,
  },
  {
    name: /^system-upgrade-controller(-|$)/,
    does: 'restarts K3s with a new version by itself',
    pause: (namespace) => `kubectl -n ${namespace} scale deployment system-upgrade-controller --replicas=0`,
  },
  {
    name: /(^|-)(cluster-autoscaler|karpenter)(-|$)/,
    does: 'adds and removes nodes by itself',
    pause: (namespace, workload) => `kubectl -n ${namespace} scale ${workload} --replicas=0`,
  },
]

function upgradersInCluster({ kube }: Facts): Finding[] {
  return inCluster.flatMap(({ name, does, pause }) => {
    const pod = kube.pods.find((one) => name.test(one.name) && one.phase === 'Running')
    if (pod === undefined) return []
    return noUpgrade.warns(
      `${pod.namespace}/${pod.name} ${does}`,
      `pause that program until the run is done: ${pause(pod.namespace, workloadForKubectl(pod))}`,
    )
  })
}

function upgradersOnNodes(facts: Facts): Finding[] {
  return onEachNode(facts, 'upkeep', noUpgrade, ({ units, aptInstalls }, here) => {
    const active = Object.entries(units)
      .filter(([unit, state]) => upgraders.test(unit) && state === 'active')
      .map(([unit]) => unit)
      // apt's timer is active on every Debian. A setting decides whether it installs anything.
      .filter((unit) => unit !== 'apt-daily-upgrade.timer' || aptInstalls !== false)
    return active.length === 0
      ? here.fine('automatic upgrades are off')
      : here.warns(
          `${active.join(' and ')} ${active.length === 1 ? 'is' : 'are'} active, and can start an upgrade during the run`,
          `stop automatic upgrades until the run is done: systemctl stop ${active.join(' ')}`,
        )
  })
}

const configurationManagers = [
  'rancher-system-agent.service',
  'puppet.service',
  'chef-client.service',
  'chef-client.timer',
  'salt-minion.service',
]

const noManager = about('configuration-manager', "no configuration manager writes the nodes' files during the run")

function filesLeftAlone(facts: Facts): Finding[] {
  return onEachNode(facts, 'upkeep', noManager, ({ units }, here, { name }) => {
    if (configurationManagers.some((unit) => units[unit] === undefined))
      return here.unsure(`the saved facts of ${name} lack some configuration managers`, readAgain)
    const active = configurationManagers.filter((unit) => units[unit] === 'active')
    return active.length === 0
      ? here.fine('none is active')
      : here.warns(
          `${active.join(' and ')} can overwrite K3s' files and restart K3s`,
          `stop that program until the run is done: systemctl stop ${active.join(' ')}. Before you start it again, give it the K3s flags that the run has set`,
        )
  })
}

export const nobodyInterferes: Rule = {
  checks: [noUpgrade, noManager],
  about: ['writes-values', 'edits-flags'],
  step: 'nobody-interferes',
  reads: ['upkeep', 'kube'],
  onlyAtStart: true,
  find: (now) => [...upgradersInCluster(now), ...upgradersOnNodes(now), ...filesLeftAlone(now)],
  reason:
    "An automatic upgrade can restart K3s, the network or a node in the middle of the run. A configuration manager can write K3s' files, firewall rules and sysctls back. This rule only warns.",
  remedy: 'Stop that program until the run is done.',
  restsOn: { own: "the steps that edit K3s' flags, and those that restart one node at a time" },
  examples: [{ fires: { 'a1.upkeep.units': { 'puppet.service': 'active' } }, remedy: 'undo' }],
}

const settings = ['ManageForeignRoutes', 'ManageForeignRoutingPolicyRules']

const routesKept = about('networkd-routes', 'systemd-networkd does not remove routes of other programs')

function networkdKeepsRoutes(facts: Facts): Finding[] {
  return onEachNode(facts, 'upkeep', routesKept, ({ networkd }, here, { host }) => {
    const state = host.services['systemd-networkd']
    if (state !== 'active') return here.fine(`systemd-networkd is ${state ?? 'not installed'}`)
    const managed = settings.filter((key) => !/^(no|false|0|off)$/i.test(networkd[key] ?? 'yes'))
    return managed.length === 0
      ? here.fine(`${settings.join(' and ')} are off`)
      : here.warns(
          `systemd-networkd runs with ${managed.map((key) => `${key}=yes`).join(' and ')}. When systemd-networkd restarts, as after an upgrade or "netplan apply", it removes Cilium's routes`,
          `set ${managed.map((key) => `${key}=no`).join(' and ')} under [Network] in /etc/systemd/networkd.conf.d/cilium.conf`,
        )
  })
}

const noKillall = about('killall-called', 'nothing on the nodes calls k3s-killall.sh')

function killallUnused(facts: Facts): Finding[] {
  return onEachNode(facts, 'upkeep', noKillall, ({ killing }, here) => {
    if (killing === undefined) return null
    return killing.length === 0
      ? here.fine('no unit, script or cron job in the usual places calls k3s-killall.sh')
      : here.warns(
          `${firstFew(killing)} runs k3s-killall.sh. With Cilium, that script can cut the node off the network. It is not known when that file runs`,
          "make that file remove Cilium's interfaces before it calls k3s-killall.sh: docs/after-the-move.md#stop-or-remove-a-node",
        )
  })
}

export const hostSparesCilium: Rule = {
  checks: [routesKept, noKillall],
  about: ['installs-cilium'],
  step: 'nobody-interferes',
  reads: ['upkeep', 'host'],
  onlyAtStart: true,
  find: (now) => [...networkdKeepsRoutes(now), ...killallUnused(now)],
  reason:
    'When systemd-networkd restarts, it removes the routes that it did not make. `k3s-killall.sh` rewrites every iptables table. With Cilium, both have cut nodes off the network. This rule only warns.',
  remedy:
    "Set networkd's `ManageForeign*` settings to `no`. [Remove Cilium's interfaces](../after-the-move.md#stop-or-remove-a-node) before that script runs.",
  restsOn: { report: 'cilium#18706, k3s#7618' },
  examples: [
    {
      fires: { 'a1.host.services.systemd-networkd': 'active' },
      remedy: { 'a1.upkeep.networkd': { ManageForeignRoutes: 'no', ManageForeignRoutingPolicyRules: 'no' } },
    },
  ],
}
