/** What the kernel and the disk hold of a pod or a node, without what changes by itself. */
import type { TestNode } from './node.ts'
import type { Pod } from './pods.ts'

/** The kernel turns a txqlen of 0 into 1000 when a link gets a qdisc. A veth has no queue that would use it. */
const changesByItself = /timer$|^tentative$|^txqlen$/
const parse = (text: string) =>
  text.split('\n').map((line) => JSON.parse(line, (key, value) => (changesByItself.test(key) ? undefined : value)))

const linkState = (link: string) => `
  ip -j -d link show ${link}
  ip -j -4 address show ${link}
  tc -j qdisc show dev ${link}
  ip -j neigh show dev ${link} nud permanent
  echo "\\"$(cd /proc/sys/net/ipv4/conf/${link} && grep -r . | sort | xargs)\\""`

async function endOf(run: (script: string) => Promise<string>, name: string) {
  const [[link], [addresses], queues, neighbours, sysctls] = parse(await run(linkState(name)))
  return { link, addresses: addresses?.addr_info, queues, neighbours, sysctls: sysctls.split(' ') }
}

/** Both ends of its veth, and its routes. */
export async function podState(pod: Pod) {
  const [inside, routes, links] = await Promise.all([
    endOf(pod.sh, 'eth0'),
    pod.sh('ip -4 route show table all'),
    pod.node.json('ip -j link'),
  ])
  const outside = await endOf(pod.node.sh, links.find(({ ifindex }) => ifindex === inside.link.link_index).ifname)
  return { inside, outside, routes: routes.split('\n').map((line) => line.trim()) }
}

/** Its interfaces, addresses, routes, rules, and the files of a handover. conntrack stays liberal until the next boot. */
export async function nodeState(node: TestNode) {
  const said = await node.sh(`grep . /sys/class/net/*/mtu /proc/sys/net/ipv4/conf/*/rp_filter
    ip -4 -br address
    ip -4 route show table all
    ip rule
    iptables-save | grep '^-A'
    find /etc/systemd/system /etc/sysctl.d /run /var/lib -name '*cni-migrate*' ! -name '*.log' ! -name '*-conntrack.conf' ! -path /var/lib/cni-migrate ! -path '/run/overlay/*'
    find /var/lib -path '*/cni-migrate/*'`)
  // A bridge without ports loses its carrier up to a second later.
  const withoutCarrier = said.replace(/^cni0 +(UP|DOWN) +/m, 'cni0 ').replaceAll(/(dev cni0 .*)linkdown /g, '$1')
  return withoutCarrier.split('\n').sort()
}
