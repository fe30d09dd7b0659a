/** A K3s node in namespaces: flannel's interfaces and routes, rules like kube-router's, and the real program of the handover. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { expect, onTestFinished } from 'vitest'
import { adoptingConflist } from '../../../../src/moves/in-place/adopted.ts'
import { flannelRoutes, routerOf, standByRequest } from '../../../../src/moves/in-place/layout.ts'
import { requestCommand, tell } from '../../../../src/moves/in-place/program.ts'
import { visited } from '../../../support/program.ts'
import { showRaces, withRaceDetector } from '../../../support/race-detector.ts'
import { type Host, makeHost, standin, support } from './host.ts'

export const clusterRange = '10.42.0.0/16'
export const lanAddress = '192.168.77.1'
export const keeper = 'cni-migrate-handover.service'
const uplinkMtu = 1500
const pluginFolder = '/var/lib/rancher/k3s/data/cni'

const acceptOwn = `OUTPUT -d ${clusterRange} -j ACCEPT`
const trialConfig = {
  mtu: `${uplinkMtu}`,
  'tunnel-port': '8473',
  'ipv4-native-routing-cidr': clusterRange,
  'enable-identity-mark': 'false',
  'enable-tcx': 'false',
  'bpf-filter-priority': '2',
  'enable-l7-proxy': 'false',
}

const placeOf = (number: number) => ({
  name: `n${number}`,
  address: `192.168.77.1${number}`,
  range: `10.42.${number}.0/24`,
  tunnelMac: `02:00:00:00:42:0${number}`,
})

const flannelUp = (own, other) => `
  mkdir -p /run/flannel
  printf 'FLANNEL_NETWORK=${clusterRange}\\nFLANNEL_SUBNET=${own.range}\\nFLANNEL_MTU=${uplinkMtu - 50}\\n' > /run/flannel/subnet.env
  ip link add flannel.1 address ${own.tunnelMac} up type vxlan id 1 local ${own.address} dev eth0 dstport 8472 nolearning
  ip address add ${own.range.replace('/24', '/32')} dev flannel.1
  ip neigh add ${other.range.replace('/24', '')} lladdr ${other.tunnelMac} dev flannel.1 nud permanent
  bridge fdb add ${other.tunnelMac} dev flannel.1 dst ${other.address}
  ip route replace ${other.range} via ${other.range.replace('/24', '')} dev flannel.1 onlink
  iptables-restore --noflush <<END
*nat
:FLANNEL-POSTRTG -
-A POSTROUTING -j FLANNEL-POSTRTG
-A FLANNEL-POSTRTG -s ${clusterRange} -d ${clusterRange} -j RETURN
-A FLANNEL-POSTRTG ! -s ${clusterRange} -d ${own.range} -j RETURN
-A FLANNEL-POSTRTG -s ${clusterRange} ! -d 224.0.0.0/4 -j MASQUERADE --random-fully
-A FLANNEL-POSTRTG -d ${clusterRange} -j MASQUERADE --random-fully
COMMIT
*filter
:KUBE-ROUTER-FORWARD -
-A FORWARD -j KUBE-ROUTER-FORWARD
-I ${acceptOwn}
-A KUBE-ROUTER-FORWARD -m conntrack --ctstate INVALID -j DROP
-A KUBE-ROUTER-FORWARD -d ${own.range} -p tcp ! --dport 8080 -m conntrack --ctstate NEW -j REJECT
COMMIT
END`

const flannelDown = `
  ip link delete flannel.1
  ip link delete cni0
  iptables -t nat -D POSTROUTING -j FLANNEL-POSTRTG
  iptables -D ${acceptOwn}
  iptables -D FORWARD -j KUBE-ROUTER-FORWARD`

/** @param uplinkPeer the index of the other end of the node's eth0 */
export async function makeNode(number: 0 | 1, lan: Host, built: string, uplinkPeer = 100 + number) {
  const [own, other] = [placeOf(number), placeOf(1 - number)]
  const layout = { own: own.range, others: [other.range], cluster: clusterRange, mtu: uplinkMtu - 50, pluginFolder }
  const host = await makeHost(built)
  await host.must(['sh', `${support}/boot.sh`, support, built, pluginFolder, `https://${lanAddress}:6443`])
  await lan.plugIn(host, own.name, uplinkPeer)
  await host.sh(`ip address add ${own.address}/24 dev eth0 && ip link set eth0 up && ip route add default via ${lanAddress}
    ${flannelUp(own, other)}`)
  // Those rules cover the whole range at once, so no pod must wait for a chain of its own. The program's own tests have such chains.
  await host.sh(
    `mkdir -p -m 700 /var/lib/cni-migrate; echo '{"hadKubeRouter":false}' > /var/lib/cni-migrate/origin.json`,
  )

  // The second node runs the build with the race detector. Tests that repeat a request many times use the first.
  const withBuild = number === 1 ? withRaceDetector : (one) => one
  onTestFinished(async () => expect(await host.sh(showRaces)).toBe(''))

  const lineOf = (file: string) => (existsSync(host.path(file)) ? readFileSync(host.path(file), 'utf8').trim() : null)
  let peer: ReturnType<Host['start']> | undefined
  const node = {
    ...host,
    ...own,
    layout,
    built,
    uplinkMtu,
    router: routerOf(own.range),
    pods: [],
    hasFlannel: true,
    agent: undefined,
    json: async (command: string) => JSON.parse(await host.sh(command)),
    peer: () => (peer ??= host.start('peer', [own.name])),
    /** What carries the pods, as the node has noted it. */
    network: () => lineOf('/run/cni-migrate-handover/network'),
    decision: () => lineOf('/var/lib/cni-migrate/handover/decision'),
    leases: () =>
      readdirSync(host.path('/var/lib/cni/networks/cbr0'))
        .filter((file) => file.startsWith('10.'))
        .sort(),

    /** For the product's own functions, which send commands over SSH. `before`: a command that runs each request. */
    world: (before: string[] = []) => ({
      nodes: visited([own.name], (name) =>
        withBuild({
          name,
          async run({ argv, stdin }) {
            const { code, ...said } = await host.run(argv.includes('handover') ? [...before, ...argv] : argv, stdin)
            return typeof code === 'number'
              ? { kind: 'exited', code, ...said }
              : { kind: 'signalled', signal: code, ...said }
          },
        }),
      ),
    }),
    /** The visit ends when the keeper comes or goes, so the node has only what the keeper has kept. */
    async tell(name, given = {}) {
      const world = node.world()
      const answer = await tell(world, own.name, name, given, 60_000)
      if (name.startsWith('stand-')) await world.nodes.close()
      return answer
    },
    /** For a node that has the program. It does not throw. */
    attempt([name, given = {}], before: string[] = []) {
      const { argv, stdin } = requestCommand(name, given)
      return host.run([...before, ...argv], stdin)
    },
    uptimeMs: async () => (await node.tell('clock')).uptimeMs,
    commands: {
      standBy: (network: string, more = {}, tried = '') => [
        'stand-by',
        standByRequest({ ...layout, ...more }, network, tried),
      ],
      plugIn: ['plug-in', { pluginFolder, configuration: adoptingConflist }],
      standDown: (network: string) => ['stand-down', { network, pluginFolder, routes: flannelRoutes(layout) }],
    },

    async startAgent() {
      await host.sh(`mkdir -p /etc/cni/net.d /opt/cni/bin
        touch /etc/cni/net.d/05-cilium.conflist /opt/cni/bin/loopback /opt/cni/bin/portmap
        for folder in /opt/cni/bin ${pluginFolder}; do install ${standin}/cilium/cilium-cni.sh $folder/cilium-cni; done`)
      const settings = {
        node: { address: own.address, podCidr: own.range },
        others: [{ address: other.address, podCidr: other.range, router: routerOf(other.range) }],
        datapath: `${built}/datapath.o`,
        config: trialConfig,
      }
      const container = [`${standin}/cilium/container.sh`, '/usr/sbin/bpftool']
      node.agent = await host.start('agent', [JSON.stringify(settings)], container)
      // kube-router puts its rule first again at each sync.
      if (node.hasFlannel) await host.sh(`iptables -D ${acceptOwn}; iptables -I ${acceptOwn}`)
    },
    /** Ends the agent and removes what it made. cilium_host is the program's to remove. */
    async uninstallCilium() {
      await node.agent.stop()
      await host.sh(`ip link delete cilium_vxlan
        iptables-save | grep -v CILIUM | iptables-restore
        rm -r /run/cilium /sys/fs/bpf/cilium /sys/fs/bpf/tc/globals`)
    },
    /** What a restart of K3s with or without flannel and kube-router comes to, once their leftovers are removed. */
    async setFlannel(isOn: boolean) {
      node.hasFlannel = isOn
      await host.sh(isOn ? flannelUp(own, other) : flannelDown)
    },
  }
  return node
}
export type TestNode = Awaited<ReturnType<typeof makeNode>>
