import { matchesGlob } from 'node:path/posix'
import type { Rule } from '../../model/rules/rule.ts'
import { about } from '../../model/steps/finding.ts'

const programs = {
  connman: {
    matches: (link: string, entry: string) => link.startsWith(entry),
    edit: 'add lxc,cilium to NetworkInterfaceBlacklist in /etc/connman/main.conf',
  },
  dhcpcd: { matches: matchesGlob, edit: 'add the line "denyinterfaces lxc* cilium_*" to /etc/dhcpcd.conf' },
}

const ofFlannel = 'veth0a1b2c3d'
const ofCilium = ['lxc0a1b2c3d4e5f', 'lxc_health', 'cilium_host', 'cilium_net', 'cilium_vxlan']

export const ciliumsLinksIgnored: Rule = {
  checks: [about('interfaces-ignored', "no program of the host configures Cilium's interfaces")],
  accepts: { 'interfaces-configured:NODE': "ConnMan or dhcpcd on that node configures Cilium's interfaces" },
  about: ['installs-cilium'],
  step: 'nobody-interferes',
  reads: ['upkeep'],
  find: ({ nodes }, _run, check) =>
    Object.values(nodes).flatMap(({ name, upkeep }) =>
      (upkeep?.linkLists ?? []).flatMap(({ program, denied, allowed }) => {
        const { matches, edit } = programs[program]
        const isIn = (list: readonly string[], link: string) => list.some((entry) => matches(link, entry))
        const isIgnored = (link: string) => isIn(denied, link) || (allowed.length > 0 && !isIn(allowed, link))
        // A program that configures flannel's interfaces already does nothing new.
        if (!isIgnored(ofFlannel) || ofCilium.every(isIgnored)) return []
        return check
          .on(name)
          .harms(
            [`interfaces-configured:${name}`],
            `${program} on ${name} ignores the interfaces of flannel's pods, but would configure lxc* or cilium_*. That can cut the node off the network`,
            `on ${name}, ${edit}. Then run: systemctl restart ${program}`,
          )
      }),
    ),
  reason:
    "ConnMan and dhcpcd give an address and routes to every interface that their lists do not spare. A list that was made for flannel's `veth*` does not spare Cilium's `lxc*` and `cilium_*`.",
  remedy: "Add Cilium's interfaces to that list, and restart the program.",
  restsOn: {
    report: 'cilium#17371 for ConnMan, and raspberrypi/linux#4092 for dhcpcd with the interfaces of containers',
  },
  examples: [
    {
      fires: { 'a1.upkeep.linkLists': [{ program: 'connman', denied: ['veth', 'cni', 'flannel'], allowed: [] }] },
      remedy: { 'a1.upkeep.linkLists.0.denied': ['veth', 'cni', 'flannel', 'lxc', 'cilium'] },
    },
    {
      fires: { 'a1.upkeep.linkLists': [{ program: 'dhcpcd', denied: ['veth*'], allowed: [] }] },
      remedy: { 'a1.upkeep.linkLists.0.denied': ['veth*', 'lxc*', 'cilium_*'] },
      silent: { 'a1.upkeep.linkLists.0.allowed': ['eth0'] },
    },
  ],
}
