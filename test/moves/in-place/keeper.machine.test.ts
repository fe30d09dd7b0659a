import { expect, test } from 'vitest'
import { parseSections, sectionsScript } from '../../../src/model/facts/sections.ts'
import { handoverFamily } from '../../../src/moves/in-place/facts.ts'
import { keepersWork } from '../../../src/moves/in-place/proof.ts'
import { anyTime, describeOnNodes, eventually, twoPods } from './support/cluster.ts'
import { keeper } from './support/node.ts'
import { nodeState } from './support/state.ts'
import { carrier, open } from './support/traffic.ts'

const both = (network: string) => [network, network]

describeOnNodes('the keeper', () => {
  test("with WireGuard, keeps the tunnel's packets off an uplink that lacks Cilium's program", async () => {
    const { n0, n1 } = await twoPods()
    // A closed port answers at once, if the packet gets there.
    const arrives = async (port: number) => {
      const send = `import socket as s; one = s.socket(type=s.SOCK_DGRAM); one.settimeout(1); one.connect(('${n1.address}', ${port})); one.send(b'?'); one.recv(1)`
      return (await n0.run(['python3', '-c', send])).stderr.includes('ConnectionRefusedError')
    }
    await n0.tell(...n0.commands.standBy('flannel', { fence: { device: 'eth0', port: 8473 } }))
    expect([await arrives(8473), await arrives(8474)]).toEqual([false, true])
    await n0.sh('tc qdisc delete dev eth0 clsact')
    await eventually(() => arrives(8473)).toBe(false)
    await n0.tell(...n0.commands.standDown('flannel'))
    expect(await arrives(8473)).toBe(true)
  })

  test.each([
    ['v2', 'system.slice', 'k3s.service', 'cpu.weight', 100],
    ['v1', 'cpu/system.slice', 'k3s-agent.service', 'cpu.shares', 1024],
  ])('with cgroup %s, K3s goes first until the pods are adopted', async (_version, slice, unit, file, usual) => {
    const { cluster, n0 } = await twoPods()
    const files = ['.', unit, 'ssh.service'].map((group) => `/sys/fs/cgroup/${slice}/${group}/${file}`)
    const weights = async () => (await n0.sh(`cat ${files.join(' ')}`)).split('\n').map(Number)
    await n0.sh(`mount -t tmpfs none /sys/fs/cgroup
      for file in ${files.join(' ')}; do mkdir -p $(dirname $file); echo ${usual} > $file; done`)

    await n0.tell(...n0.commands.standBy('flannel'))
    await n0.tell(...n0.commands.standBy('flannel'))
    expect(await weights()).toEqual([4 * usual, 4 * usual, usual])
    await n0.sh(`echo 77 > ${files[1]}`)
    await n0.tell(...n0.commands.standDown('flannel'))
    expect(await weights()).toEqual([usual, 77, usual])

    await cluster.adopt()
    expect(await weights()).toEqual([usual, 77, usual])
  })

  test('switches back when a lease runs out, and open connections follow', async () => {
    const { cluster, n0, here, there } = await twoPods()
    await cluster.adopt()
    const before = await open(here, there)
    expect(await cluster.propose('cilium', 2_000)).toHaveLength(2)
    await eventually(cluster.networks).toEqual(both('flannel'))
    await before.use()
    await expect(n0.tell('renew', { network: 'cilium', forMs: 10000 })).rejects.toThrow(
      'the node has switched back by itself',
    )

    // The last renewal counts, whatever the request said.
    await cluster.propose('cilium')
    expect(await carrier(here, there)).toBe('cilium')
    const meanwhile = await open(here, there)
    await cluster.tellAll('renew', { network: 'cilium', forMs: 2000 })
    await eventually(cluster.networks).toEqual(both('flannel'))
    await meanwhile.use()
    expect(await carrier(here, there)).toBe('flannel')
  })

  test('follows the ConfigMap without a request, and remembers it for a boot without the API', async () => {
    const { cluster, n0, here, there } = await twoPods()
    await cluster.adopt()
    await cluster.tellAll('get-ready')
    await cluster.decide('cilium')
    await eventually(cluster.networks).toEqual(both('cilium'))
    expect(await carrier(here, there)).toBe('cilium')

    await cluster.decide(null)
    await n0.sh(`systemctl stop ${keeper}; rm -r /run/cni-migrate-handover; ip route flush proto 197`)
    await n0.sh(`systemctl restart ${keeper}`)
    expect(n0.network()).toBe('cilium')

    // A request to go back needs no API, and holds after its lease.
    await cluster.propose('flannel', 0)
    await cluster.onAll((node) => node.sh(`systemctl restart ${keeper}`))
    expect(await carrier(here, there)).toBe('flannel')
  })

  test('in a quiet trial, asks the API nothing and starts no process', async () => {
    const { cluster, n0 } = await twoPods()
    await cluster.adopt()
    await cluster.switchTo('cilium')
    await cluster.tellAll('renew', { network: 'cilium', forMs: 0 })
    await eventually(async () => (await cluster.api.call('counts')).watches).toBe(2)
    await n0.agent.stop()
    // It looks at its rules again after every change. Each program that it has waited for adds page faults to `cminflt`.
    const look = async () => {
      await n0.sh('ip route flush proto 197; iptables -N other; iptables -X other')
      await eventually(() => n0.sh('ip route show proto 197')).not.toBe('')
      const childFaults = await n0.sh(`cut -d ' ' -f 11 /proc/$(cat /run/${keeper}.pid)/stat`)
      return { childFaults, ...(await cluster.api.call('counts')) }
    }
    const before = await look()
    for (let round = 0; round < 10; round++) expect(await look()).toEqual(before)
  })

  test("asks every second where an earlier release's Role lets it not watch, and calls that no error", async () => {
    const { cluster, n0 } = await twoPods()
    await cluster.api.call('behave', { mayWatch: false })
    await cluster.standBy()
    for (const network of ['cilium', 'flannel']) {
      await cluster.decide(network)
      await eventually(n0.decision).toBe(network)
    }
    expect(await n0.sh('ls /run/cni-migrate-handover')).not.toContain('error')
  })

  test.each(['nft', 'legacy'])(
    'puts back routes, rules and interfaces that others take away, with iptables-%s',
    async (backend) => {
      const { cluster, n0, here, there } = await twoPods()
      await n0.sh(`iptables-save > /run/rules; iptables -F; iptables -t nat -F
      for name in iptables iptables-save iptables-restore; do ln -s /usr/sbin/xtables-${backend}-multi /usr/local/sbin/$name; done
      /usr/local/sbin/iptables-restore < /run/rules`)
      await cluster.adopt()
      await n0.sh(`ip link set ${here.lxc} down`)
      await eventually(() => n0.sh(`cat /sys/class/net/${here.lxc}/operstate`)).toBe('up')
      await open(here, there)

      await cluster.switchTo('cilium')
      const before = await nodeState(n0)
      await n0.sh('ip route flush proto 197; iptables-save | grep -v cni-migrate | iptables-restore')
      await eventually(() => nodeState(n0)).toEqual(before)
      await open(n0, here, here.address, 9090)
    },
  )

  test('notes what fails, and when that is over', async () => {
    const { cluster, n0 } = await twoPods()
    const found = async () => {
      const said = await n0.must(['sh'], sectionsScript([handoverFamily.script]))
      const handover = handoverFamily.parse(parseSections(said))
      return keepersWork({ nodes: { n0: { name: 'n0', handover } } }).map(
        ({ level, detail }) => `${level}: ${detail}`,
      )[0]
    }
    await cluster.adopt()
    await n0.sh('cd /var/lib/cni-migrate/handover; mv routes-flannel aside')
    await eventually(found).toMatch(/^warns: the service has been failing for .*routes-flannel/)
    await n0.sh(`systemctl restart ${keeper}; cd /var/lib/cni-migrate/handover; mv aside routes-flannel`)
    await eventually(found).toMatch(/^fine: the service's last error ended .* ago: .*routes-flannel/)

    await cluster.decide(null)
    await eventually(found).toMatch(/^warns: .* can't read the ConfigMap/)
    await cluster.decide('flannel')

    // 2,000 routes that fail make one short line.
    await n0.sh(
      `for at in $(seq 2000); do echo 'route replace 10.42.9.0/25 dev none'$at''; done >> /var/lib/cni-migrate/handover/routes-flannel`,
    )
    await eventually(found).toMatch(/^warns: .*no route through none1/)
    expect(Number(await n0.sh('wc -c < /run/cni-migrate-handover/error'))).toBeLessThan(350)
    await n0.sh(`systemctl stop ${keeper}`)
    expect(await found()).toMatch(/^blocks: .* does not run/)
  })

  test("takes its own routes away, and leaves FRR's, which have the same protocol number", async () => {
    const { n0 } = await twoPods()
    const pinned = () => n0.sh('ip route show table all proto 197 | cut -d " " -f 1')
    await n0.sh(`ip route add 172.20.0.0/24 via 192.168.77.1 proto 197 metric 20
      ip route add 10.42.9.0/24 via 192.168.77.1 proto 197 metric 20
      ip route add 172.21.0.0/24 via 192.168.77.1 proto 197 table 7
      ip -6 route add fd00:7::/64 dev lo proto 197`)
    const before = await pinned()
    const ipv6 = { own: 'fd00:42::/64', others: [], cluster: 'fd00:42::/56' }
    await n0.tell(...n0.commands.standBy('flannel', { ipv6 }))
    expect(await pinned()).toContain('fd00:42::/65')
    await n0.tell(...n0.commands.standDown('flannel'))
    expect(await pinned()).toBe(before)
  })

  test('a request that comes after its end does not switch the node in the next run', async () => {
    const { n0 } = await twoPods()
    await n0.tell(...n0.commands.standBy('flannel'))
    const late = { network: 'cilium', atMs: await n0.uptimeMs(), forMs: 600_000, ...anyTime }
    await n0.tell(...n0.commands.standDown('flannel'))
    await expect(n0.tell('propose', late)).rejects.toThrow('no keeper')
    await n0.tell(...n0.commands.standBy('flannel'))
    expect(n0.network()).toBe('flannel')
  })

  test("says so when a route to Cilium can't be written, and goes back all the same without one to flannel", async () => {
    const { cluster, n0 } = await twoPods()
    await cluster.adopt()
    const [there, back] = [await cluster.request('cilium'), await cluster.request('flannel')]
    await n0.sh('cd /var/lib/cni-migrate/handover; sed -i "s/ dev [^ ]*/ dev gone/" routes-cilium routes-flannel')
    await expect(n0.tell(...there)).rejects.toThrow('no route through gone')
    await n0.tell(...back)
    expect(n0.network()).toBe('flannel')
  })

  test('gets the routes of 2,000 nodes', async () => {
    const { n0 } = await twoPods()
    const others = Array.from({ length: 1_999 }, (_none, at) => `10.${48 + (at >> 8)}.${at & 255}.0/24`)
    await n0.tell(...n0.commands.standBy('flannel', { others }))
    expect(await n0.sh('ip route show proto 197 | wc -l')).toBe('4000')
    await n0.tell(...n0.commands.standBy('flannel', { others: others.slice(0, 2) }))
    expect(await n0.sh('ip route show proto 197 | wc -l'), 'after all but two have left').toBe('6')
  })

  test('stays on Cilium from the commit on, and refuses what would cut pods off', async () => {
    const { cluster, n0, here, there } = await twoPods()
    await cluster.adopt()
    const uptimeMs = await n0.uptimeMs()
    const request = (network: string, inMs: number) =>
      n0.tell('propose', { network, atMs: uptimeMs + inMs, forMs: 10_000, earlyMs: 6_000, lateMs: 3_000 })
    await expect(request('cilium', -3_000)).rejects.toThrow('came too late')
    await expect(request('cilium', 600_000)).rejects.toThrow('too far ahead')
    // The way back is never refused, and does not wait for such a moment.
    await request('flannel', -3_000)
    await request('flannel', 600_000)
    await expect(n0.tell('commit')).rejects.toThrow('flannel carries the pods')

    await cluster.switchTo('cilium')
    await expect(n0.tell('release')).rejects.toThrow('still on Cilium')
    await n0.sh('rm /opt/cni/bin/portmap')
    await expect(n0.tell('commit')).rejects.toThrow('/opt/cni/bin/portmap is missing')
    await n0.sh('touch /opt/cni/bin/portmap')

    await cluster.tellAll('commit')
    await expect(request('flannel', 0)).rejects.toThrow('committed to Cilium')
    await cluster.tellAll('renew', { network: 'cilium', forMs: 0 })
    await cluster.decide('flannel')
    await cluster.hearOf('flannel')
    // It has looked at the decision when it has started.
    await cluster.onAll((node) => node.sh(`systemctl restart ${keeper}`))
    expect(await carrier(here, there)).toBe('cilium')

    await n0.setFlannel(false)
    await expect(n0.tell('uncommit')).rejects.toThrow('flannel.1 does not exist yet')
  })
})
