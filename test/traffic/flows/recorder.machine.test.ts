import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { flowName } from '../../../src/traffic/flows/names.ts'
import { glanceAtFlows, readRecording, startRecording } from '../../../src/traffic/flows/recorder.ts'
import { readTraffic, removeWatcher, startWatcher } from '../../../src/traffic/flows/watcher.ts'
import { askProbe } from '../../../src/traffic/probes/requests.ts'
import { describeOnNodes, eventually, makeCluster } from '../../moves/in-place/support/cluster.ts'
import { type Pod, startPod } from '../../moves/in-place/support/pods.ts'
import { agentSocket } from '../../support/program.ts'
import { planned } from './shop.ts'

const traffic = join(import.meta.dirname, 'traffic.py')
const reading = { mode: 'read', timeoutMs: 60_000 }
const unit = 'cni-migrate-flows.service'

async function serve({ node, name }: Pod) {
  const spaces = ['net', 'mnt', 'pid_for_children'].map((one) => `/proc/${node.pid}/ns/${one}`)
  const command = `exec ip netns exec ${name} python3 ${traffic} serve`
  const enter = [`--net=${spaces[0]}`, `--mount=${spaces[1]}`, `--pid=${spaces[2]}`]
  const child = spawn('nsenter', [...enter, 'sh', '-c', command], { stdio: ['pipe', 'pipe', 'inherit'] })
  onTestFinished(() => void child.stdin.end())
  await once(child.stdout, 'data')
}

async function recordedCluster({ forMs = 600_000, isKept = false } = {}) {
  const cluster = await makeCluster()
  const [n0, n1] = cluster.nodes
  await cluster.onAll((node) =>
    node.sh('iptables -F KUBE-ROUTER-FORWARD; echo 1 > /proc/sys/net/bridge/bridge-nf-call-iptables'),
  )
  const [web, near, db] = [await startPod(n0, 'web-k7m2p'), await startPod(n0, 'near'), await startPod(n1, 'db-0')]
  await Promise.all([near, db].map(serve))
  const kube = {
    nodes: cluster.nodes.map(({ name, address, range }) => ({ name, internalIp: address, podCidr: range })),
    services: [
      {
        namespace: 'shop',
        name: 'db',
        clusterIp: '10.43.0.9',
        ports: [{ protocol: 'TCP', port: 80, nodePort: 30_080 }],
      },
    ],
    pods: [],
  }
  const get = (name: string) => (name === 'n0' ? n0 : n1).world().nodes.get(name)
  const nodes = { get, names: ['n0', 'n1'] }
  const access = { nodes, kube: { list: async () => [] }, clock: { nowMs: Date.now } }
  const start = (time: object) => startRecording(access, kube, time)
  const started = await start({ forMs, isKept })
  expect(started).toEqual({ recording: ['n0', 'n1'], problems: [] })
  const read = (how: 'read' | 'finish') => readRecording(access, kube, how, started)
  const traces = () => n0.sh('find /run /etc/systemd/system /var/lib -name "*flows*" ! -name "*.log" ! -name "*.pid"')
  return { cluster, access, kube, n0, web, near, db, start, read, traces }
}

const send = (pod: Pod, words: string) => pod.sh(`python3 ${traffic} ${words}`)
const answered = ({ flows }) => flows.filter((flow) => flow.answered).map(flowName)

describeOnNodes('the recorder of flows', () => {
  test('names both ends of every kind of flow, keeps no outside client, and leaves nothing', async () => {
    const { cluster, n0, web, near, db, read, traces } = await recordedCluster()
    await n0.sh(`for hook in '-d 10.43.0.9 --dport 80' '-d ${n0.address} --dport 30080'; do
        iptables -t nat -A PREROUTING -p tcp $hook -j DNAT --to ${db.address}:7000
      done
      ip route add 10.8.0.0/24 via ${web.address}`)
    await web.sh('ip address add 10.8.0.77/32 dev lo')
    for (const words of [
      'tcp 10.43.0.9 80',
      `esp ${db.address}`,
      'group 239.1.2.3 7001',
      `tcp ${near.address} 7000 10.8.0.77`,
    ])
      await send(web, words)
    await expect(send(web, 'group 239.1.2.3 7002')).rejects.toThrow()
    await cluster.outside.sh(`python3 ${traffic} tcp ${n0.address} 30080`)
    await n0.sh(`python3 ${traffic} tcp ${near.address} 7000; python3 ${traffic} tcp ${db.address} 7000`)

    const recorded = await read('finish')
    expect(answered(recorded)).toEqual([
      '10.8.0.0/24 -> shop/near:7000/tcp',
      '192.168.77.0/24 -> shop/db:7000/tcp',
      'nodes -> shop/db:7000/tcp',
      'own-node -> shop/near:7000/tcp',
      'shop/web -> 239.1.2.3:7001/udp',
      'shop/web -> shop/db/esp',
      'shop/web -> shop/db:7000/tcp',
    ])
    expect(recorded.flows.slice(0, 2)).toMatchObject([
      { client: { behind: 'shop/web' }, via: 'direct' },
      { via: 'node', service: 'shop/db', masqueraded: true },
    ])
    expect(recorded.flows.map(flowName)).toContain('shop/web -> 239.1.2.3:7002/udp')
    expect(JSON.stringify(recorded)).not.toMatch(/10\.8\.0\.77|192\.168\.77\.1"/)
    expect(await traces()).toBe('')
  })

  test('without a baseline, a glance has what conntrack remembers, and writes nothing', async () => {
    const { access, kube, web, db, read, traces } = await recordedCluster()
    await read('finish')
    await send(web, `tcp ${db.address} 7000`)
    const glanced = await glanceAtFlows(access, kube)
    expect(answered(glanced)).toEqual(['shop/web -> shop/db:7000/tcp'])
    expect(glanced.leftOut).toEqual([expect.stringContaining('migrate baseline')])
    expect(await traces()).toBe('')
  })

  test('a glance tells an open connection from one that has ended', async () => {
    const { access, kube, web, near, db } = await recordedCluster()
    await send(web, `tcp ${near.address} 7000`)
    const enter = ['net', 'mnt'].map((one) => `--${one === 'mnt' ? 'mount' : one}=/proc/${web.node.pid}/ns/${one}`)
    const command = ['ip', 'netns', 'exec', web.name, 'python3', traffic, 'hold', db.address, '7002']
    const child = spawn('nsenter', [...enter, ...command], { stdio: ['pipe', 'pipe', 'inherit'] })
    onTestFinished(() => void child.stdin.end())
    await once(child.stdout, 'data')
    const glanced = await glanceAtFlows(access, { ...kube, policies: [{}] })
    expect(answered(glanced)).toHaveLength(2)
    expect(glanced.open.map(flowName)).toEqual(['shop/web -> shop/db:7002/tcp'])
  })

  test('counts a pod that has ended for its CronJob, and leaves out our probes', async () => {
    const { access, n0, web, near, db, read } = await recordedCluster()
    const job = await startPod(n0, 'report-29971230-b8zzq')
    await send(job, `tcp ${db.address} 7000`)
    await eventually(() => n0.sh('cat /run/cni-migrate-flows/*')).toContain(job.name)
    await job.end()
    const targets = [
      { id: '1', netns: `/run/netns/${web.name}`, address: db.address, port: 7000, kind: 'http' },
      { id: '2', netns: '-', address: near.address, port: 7000, kind: 'tcp' },
    ]
    const { attempts } = await askProbe(access.nodes.get('n0'), 'connect-probe', { targets, attemptMs: 5000 }, reading)
    expect(attempts.map(({ outcome }) => outcome)).not.toContain('timeout')
    expect((await read('finish')).flows.map(flowName)).toEqual(['shop/report -> shop/db:7000/tcp'])
  })

  test("leaves out what we try from a new pod, but not that pod's own connection to the same port", async () => {
    const { access, web, near, db, read } = await recordedCluster()
    async function tried({ uid }: Pod, port: number) {
      const targets = [{ id: 'db', netns: '', address: db.address, port, kind: 'tcp' }]
      const request = { uid, targets, networkWithinMs: 5000, forMs: 3000 }
      return (await askProbe(access.nodes.get('n0'), 'try-fresh-pod', request, reading)).attempts.map(
        (one) => one.outcome,
      )
    }
    for (const pod of [web, near]) expect(await tried(pod, 7000)).toEqual(Array(10).fill('ok'))
    expect(new Set(await tried(web, 7999))).toEqual(new Set(['refused']))
    await send(near, `tcp ${db.address} 7000`)
    expect((await read('finish')).flows.map(flowName)).toEqual(['shop/near -> shop/db:7000/tcp'])
  })

  test('lets a port scan displace nothing, and says so', async () => {
    const { web, db, read } = await recordedCluster()
    await send(web, `scan ${db.address}`)
    await send(web, `tcp ${db.address} 7000`)
    const recorded = await read('finish')
    expect(answered(recorded)).toEqual(['shop/web -> shop/db:7000/tcp'])
    expect(recorded.flows).toHaveLength(17)
    expect(recorded.leftOut).toContain('n0 had more flows or ports than its table holds, as after a port scan')
  })

  test('goes on through a short baseline and a boot, and ends by itself', async () => {
    const { n0, web, db, start, read, traces } = await recordedCluster({ forMs: 86_400_000, isKept: true })
    await send(web, `tcp ${db.address} 7000`)
    await start({ forMs: 1_000, isKept: false })
    expect((await read('finish')).goesOnUntilMs).toBeGreaterThan(Date.now() + 80_000_000)

    await n0.sh(`systemctl stop ${unit}; conntrack -F 2>/dev/null`)
    rmSync(n0.path('/run/cni-migrate-flows'), { recursive: true })
    expect(existsSync(n0.path(`/etc/systemd/system/${unit}`))).toBe(true)
    await n0.sh(`systemctl restart ${unit}`)
    await send(web, `esp ${db.address}`)
    await eventually(async () => answered(await read('read'))).toEqual([
      'shop/web -> shop/db/esp',
      'shop/web -> shop/db:7000/tcp',
    ])

    const settings = n0.path('/var/lib/cni-migrate/flows/settings')
    writeFileSync(settings, readFileSync(settings, 'utf8').replace(/^\d+/, '1'))
    await n0.run(['systemctl', 'restart', unit])
    await eventually(traces).toBe('')
  })
})

describeOnNodes('the watcher of flows', () => {
  test("names answers and drops in the lines of Cilium 1.19.4's monitor, through a scan, and leaves nothing", async () => {
    const { access, kube, n0, web, near, db } = await recordedCluster()
    const before = planned(['pod:shop/web pod:shop/db 6 7000 - 1 0', 'pod:shop/db pod:shop/near 6 5432 - 1 0'])
    await n0.sh(`mkfifo /run/monitor; printf '#!/bin/sh\\nexec cat 0<>/run/monitor\\n' >/usr/local/sbin/cilium-dbg
      chmod +x /usr/local/sbin/cilium-dbg; exec 2>/dev/null; ${agentSocket}`)
    for (const node of ['n0', 'n1']) await startWatcher(access, node, kube, before)
    const [w, n, d] = [web.address, near.address, db.address]
    const seen = (point: string, state: string, origin: string, packet: string) =>
      `-> ${point} flow 0x9d35cd53 , identity 28389->3676 state ${state} ifindex lxc30b4 orig-ip ${origin}: ${packet}`
    const drop = (reason: string, packet: string) =>
      `xx drop (${reason}) flow 0xc39c0537 to endpoint 1807, ifindex 23, file bpf_lxc.c:2381, , identity 8894->507: ${packet}`
    const lines = [
      seen('overlay', 'new', '0.0.0.0', `${w}:40000 -> ${d}:7000 tcp SYN`),
      seen('endpoint 1169', 'reply', d, `10.43.0.9:80 -> ${w}:40000 tcp SYN, ACK`),
      seen('endpoint 1169', 'reply', n, `${n}:81 -> ${w}:40001 tcp ACK, RST`),
      ...Array.from({ length: 50 }, (_, at) => drop('Policy denied', `${d}:40002 -> ${n}:${9000 + at} tcp SYN`)),
      drop('Policy denied', `${d}:40003 -> ${n}:5432 tcp ACK`),
      drop('Invalid source ip', `10.8.0.77:40004 -> ${n}:7000 tcp SYN`),
      drop('CT: Unknown L4 protocol', `${w} -> ${d}`),
      drop('Stale or unroutable IP', `${w}:40005 -> ${n}:7000 tcp SYN`),
      drop('Unsupported L3 protocol', 'fe80::1 -> ff02::2 icmp RouterSolicitation'),
    ]
    const read = async () => {
      const { flows } = await readTraffic(access, { ...kube, cilium: { config: null } })
      return flows
        .filter(({ port }) => port < 9000)
        .map((flow) => `${flowName(flow)} ${flow.reason}`)
        .toSorted()
    }
    await eventually(() => n0.sh('ls /run/cni-migrate-drops')).toMatch(/^table$/m)
    await n0.must(['tee', '/run/monitor'], `${lines.join('\n')}\n`)
    await eventually(read).toEqual([
      '10.8.0.0/24 -> shop/near:7000/tcp Invalid source ip',
      'shop/db -> shop/near:5432/tcp Policy denied',
      'shop/web -> shop/db/other CT Unknown L4 protocol',
      'shop/web -> shop/db:7000/tcp null',
    ])
    await removeWatcher(access, 'n0')
    expect(await n0.sh('find /run /etc/systemd/system /var/lib -name "*drops*" ! -name "*.log" ! -name "*.pid"')).toBe(
      '',
    )
  })
})
