import { expect, test } from 'vitest'
import { parseSections, sectionsScript } from '../../../src/model/facts/sections.ts'
import { movedFamily, podsRepaired } from '../../../src/moves/in-place/moved-pods.ts'
import { renewKeeper } from '../../../src/moves/in-place/standby.ts'
import { digest, programs } from '../../support/program.ts'
import { describeOnNodes, eventually, twoPods } from './support/cluster.ts'
import { keeper } from './support/node.ts'
import { type Pod, startPod } from './support/pods.ts'
import { podState } from './support/state.ts'
import { carrier, echo, open, proxy, service } from './support/traffic.ts'

const moved = async (node) =>
  movedFamily.parse(parseSections(await node.must(['sh'], sectionsScript([movedFamily.script])))) ??
  (await movedFamily.ask(node.world().nodes.get(node.name)))

/** What two pods of one network have in common. */
async function shapeOf(pod: Pod) {
  const { inside, outside, routes } = await podState(pod)
  return {
    mtus: [inside.link.mtu, outside.link.mtu],
    altnames: inside.link.altnames,
    // flannel's plugin lets a pod announce its MAC address. That stays.
    sysctls: [inside.sysctls.filter((one) => !one.startsWith('arp_notify')), outside.sysctls],
    routes: routes
      .filter((line) => !line.includes('table local'))
      .map((line) => line.replace(`src ${pod.address}`, 'src POD')),
  }
}

/** 0.6.0 changed nothing inside a pod, and no MTU. */
const asEarlierRelease = (pod: Pod) =>
  pod.node.sh(`ip link set ${pod.lxc} mtu 1450
    ip -n ${pod.name} -batch - <<END
link set eth0 mtu 1450
link property del dev eth0 altname cilium_cni:eth0
route change default via ${pod.node.router} dev eth0
route replace ${pod.node.range} dev eth0 proto kernel scope link src ${pod.address}
route add 10.42.0.0/16 via ${pod.node.router} dev eth0
END
    ip -n ${pod.name} route flush ${pod.node.router}`)

describeOnNodes("a moved pod's interface", () => {
  test('carries large datagrams at every stage', async () => {
    const { cluster, n0, n1, here, there } = await twoPods()
    const door = await startPod(n0, 'door', { hostPort: 8000 })
    await proxy(cluster, door)
    const ways = [
      [cluster.outside, n0.address, service.nodePort],
      [cluster.outside, n1.address, service.nodePort],
      [cluster.outside, n0.address, 8000],
      ...[n0, n1, here, there].map((from) => [from, door.address, 8080]),
    ]
    // The most that fits flannel's MTU; more than that; the most that fits the uplink; fragments.
    const sizes = [1422, 1440, 1472, 4000]
    async function expectEchoes() {
      // Nobody may know a path's MTU from an earlier stage.
      for (const host of [cluster.outside, n0, n1, here, there, door]) await host.sh('ip route flush cache')
      const echoes = ways.map(([from, address, port]) =>
        Promise.all(sizes.map((bytes) => echo(from, door, bytes, address, port))),
      )
      expect(await Promise.all(echoes)).toEqual(ways.map(() => sizes))
    }
    await expectEchoes()
    await cluster.adopt()
    await expectEchoes()
    await cluster.switchTo('cilium')
    await expectEchoes()
    await cluster.finish()
    await expectEchoes()
    await cluster.unfinish()
    await cluster.switchTo('flannel')
    await expectEchoes()
    await cluster.cleanUp()
    await expectEchoes()
  })

  test("is as Cilium's own, is repaired if an earlier release has moved it, and Cilium's own is released as flannel's", async () => {
    const { cluster, n0, here } = await twoPods()
    const flannels = await shapeOf(here)
    await cluster.adopt()
    await cluster.switchTo('cilium')
    await cluster.finish()
    const native = await startPod(n0, 'native')
    const [adopted, ciliums] = await Promise.all([shapeOf(here), shapeOf(native)])
    expect(adopted).toEqual(ciliums)
    expect(await moved(n0)).toEqual({ like: ['shop/here'], unlike: [] })

    await asEarlierRelease(here)
    expect(await moved(n0)).toEqual({ like: [], unlike: ['shop/here'] })
    const held = await open(native, here)
    await podsRepaired.apply(n0.world(), n0.name, {}, { remainingMs: () => 60_000 })
    expect(await shapeOf(here)).toEqual(adopted)
    expect(await echo(n0, here, 1440)).toBe(1440)
    await held.use()

    await cluster.unfinish()
    await cluster.switchTo('flannel')
    await cluster.cleanUp()
    expect([await shapeOf(here), await shapeOf(native)]).toEqual([flannels, flannels])
    await held.use()
  })

  test("that had the bridge's MAC address is adopted only once", async () => {
    const { cluster, n0, here } = await twoPods()
    await n0.sh(
      `for link in /sys/class/net/veth*; do ip link set "$(basename $link)" address "$(cat /sys/class/net/cni0/address)"; done`,
    )
    await cluster.adopt()
    // A release would take it along.
    await n0.sh(`tc filter add dev ${here.lxc} egress pref 9 bpf direct-action bytecode '1,6 0 0 0'`)
    await n0.tell('adopt')
    expect(await n0.sh(`tc filter show dev ${here.lxc} egress`)).toContain('pref 9')
  })

  test('with a bandwidth limit is adopted, and has its limit again after a rollback', async () => {
    const { cluster, n0, there } = await twoPods()
    const bandwidth = { ingressRate: 1e7, ingressBurst: 1e6, egressRate: 1e7, egressBurst: 1e6 }
    const limited = await startPod(n0, 'limited', { bandwidth })
    const throughLimiter = async () =>
      (await n0.json('ip -j -s link show type ifb')).find(({ ifname }) => /^bwp/.test(ifname)).stats64.tx.bytes
    const before = (await podState(limited)).outside.queues.map(({ kind }) => kind)
    await cluster.adopt()
    await cluster.switchTo('cilium')
    expect(await echo(there, limited, 1000)).toBe(1000)
    await cluster.switchTo('flannel')
    await cluster.cleanUp()
    expect([before, (await podState(limited)).outside.queues.map(({ kind }) => kind)]).toEqual([
      ['tbf', 'ingress'],
      before,
    ])
    const bytes = await throughLimiter()
    expect(await echo(there, limited, 1000)).toBe(1000)
    expect(await throughLimiter()).toBeGreaterThan(bytes + 1000)
  })

  test('loses the route to its subnet that 0.7.0 left, and keeps the routes that its owner has made', async () => {
    const { cluster, n0, here } = await twoPods()
    const [early, late] = [await startPod(n0, 'early'), await startPod(n0, 'late')]
    const toOffice = `172.20.0.0/16 via ${n0.router} dev eth0`
    await early.sh(`ip route add ${toOffice}`)
    await cluster.adopt()
    await cluster.switchTo('cilium')
    await cluster.finish()
    const adopted = await shapeOf(here)
    const subnet = `${n0.range} dev eth0 proto kernel scope link src`
    await late.sh(`ip route add ${toOffice}`)
    await here.sh(`ip route add ${subnet} ${here.address} mtu 1450; ip route delete ${n0.router}`)
    expect((await moved(n0)).unlike).toContain('shop/here')

    await podsRepaired.apply(n0.world(), n0.name, {}, { remainingMs: () => 60_000 })
    expect(await shapeOf(here)).toEqual(adopted)
    expect((await shapeOf(late)).routes).toContain(`${toOffice} mtu 1450`)
    expect((await shapeOf(early)).routes).toEqual(
      expect.arrayContaining([`${toOffice} mtu 1450`, `${subnet} POD mtu 1450`]),
    )
  })

  test("is repaired in the trial, when the keeper and the CNI plugin take the place of an earlier release's", async () => {
    const { cluster, n0, here, there } = await twoPods()
    await cluster.adopt()
    await cluster.switchTo('cilium')
    const adopted = await shapeOf(here)
    const plugin = `${n0.layout.pluginFolder}/cni-migrate`
    expect(await renewKeeper(n0.world(), n0.name)).toBe(false)

    await n0.sh(`systemctl stop ${keeper}; cd /var/lib/cni-migrate/handover; rm -r running ${plugin} ${programs}
      echo '[ "$1" = boot ] || exec sleep 600' | tee program ${plugin}
      sed -i "s|/usr/bin/env [^ ]*|/bin/sh $PWD/program|" /etc/systemd/system/${keeper}
      systemctl restart ${keeper}`)
    await asEarlierRelease(here)
    const held = await open(there, here)
    expect(await renewKeeper(n0.world(), n0.name)).toBe(true)
    const running = await n0.sh(`readlink -f ${plugin} /proc/$(cat /run/${keeper}.pid)/exe`)
    expect(running.split('\n')).toEqual([`${programs}/${digest}`, `${programs}/${digest}`])
    expect(await n0.sh('ls /var/lib/cni-migrate/handover')).not.toContain('program')
    await eventually(() => shapeOf(here)).toEqual(adopted)
    await held.use()
    expect(await carrier(there, here)).toBe('cilium')
    expect(await renewKeeper(n0.world(), n0.name)).toBe(false)
  })

  test('reaches its node after systemd-sysctl has made every rp_filter strict, as on RHEL', async () => {
    const { cluster, n0, here } = await twoPods()
    await cluster.adopt()
    await cluster.switchTo('cilium')
    // The second file is that of Cilium's sysctlfix. The prefix spares the settings that all namespaces share.
    await n0.sh(`echo 'net.ipv4.conf.*.rp_filter = 1' > /etc/sysctl.d/50-redhat.conf
      printf '%s.rp_filter = 0\\n' '-net.ipv4.conf.lxc*' '-net.ipv4.conf.cilium_*' net.ipv4.conf.all > /etc/sysctl.d/99-zzz-override_cilium.conf
      echo 0 > /proc/sys/net/ipv4/conf/eth0/rp_filter
      /lib/systemd/systemd-sysctl --prefix=/net/ipv4/conf`)
    const rpFilter = (link: string) => n0.sh(`cat /proc/sys/net/ipv4/conf/${link}/rp_filter`)
    expect(await rpFilter('eth0')).toBe('1')
    await open(here, n0)

    await cluster.switchTo('flannel')
    await cluster.cleanUp()
    await n0.sh('/lib/systemd/systemd-sysctl --prefix=/net/ipv4/conf')
    expect(await rpFilter('cni0')).toBe('1')
  })

  test('reaches its node also where systemd-sysctl may not read our file, as under SELinux', async () => {
    const { cluster, n0, here } = await twoPods()
    const rpFilter = () => n0.sh('cat /proc/sys/net/ipv4/conf/cni0/rp_filter')
    const tighten = 'echo 1 > /proc/sys/net/ipv4/conf/cni0/rp_filter'
    await cluster.adopt()
    await n0.sh(`systemctl stop ${keeper}; ${tighten}`)
    await n0.tell('get-ready')
    expect(await rpFilter()).toBe('0')

    await n0.sh(`systemctl restart ${keeper}`)
    await cluster.switchTo('cilium')
    await n0.sh(tighten)
    await eventually(rpFilter).toBe('0')
    await open(here, n0)
  })

  test("with SELinux, our file for systemd-sysctl gets the label of the host's own", async () => {
    const { n0 } = await twoPods()
    const label = 'system_u:object_r:system_conf_t:s0'
    const python = (line: string) => n0.must(['python3', '-c', `import glob, os; ${line}`])
    await n0.sh('mount -t tmpfs none /etc/sysctl.d')
    await python(`os.setxattr('/etc/sysctl.d', 'security.selinux', b'${label}')`)
    await n0.tell(...n0.commands.standBy('flannel'))
    const labels =
      "[os.getxattr(one, 'security.selinux').decode() for one in glob.glob('/run/sysctl.d/**', recursive=True)]"
    expect(await python(`print(*${labels})`)).toBe(`${label} ${label}`)
  })

  test("gets another index if the agent would take it for the peer of the node's eth0", async () => {
    // After lo, eth0, flannel.1 and cni0.
    const uplinkPeer = 5
    const { cluster, here, there } = await twoPods({ uplinkPeer })
    const indexes = () => Promise.all([here, there].map(async (pod) => (await podState(pod)).outside.link.ifindex))
    const held = await open(there, here)
    expect(await indexes()).toEqual([uplinkPeer, uplinkPeer])
    // It sends all the time, and would ask only once for its gateway: a question without an answer cuts it off for good.
    const sending = here.node.sh(`ip -n ${here.name} ntable change name arp_cache dev eth0 retrans 600000
      ip netns exec ${here.name} bash -c 'until [ -e /run/adopted ]; do echo >/dev/udp/${there.address}/9 || :; done' 2>/dev/null`)
    await cluster.adopt().finally(() => here.node.sh('touch /run/adopted'))
    await sending
    const [renumbered, kept] = await indexes()
    expect([renumbered === uplinkPeer, kept]).toEqual([false, uplinkPeer])
    await held.use()
    await cluster.switchTo('cilium')
    expect(await carrier(there, here)).toBe('cilium')
  })
})
