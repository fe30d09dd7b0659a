/**
 * Stands in for Cilium's agent on a node: its API (api/v1/openapi.yaml, with the quirks of docs/facts/handover.md), its
 * interfaces, routes and rules, and datapath.c. It keeps its endpoints over a restart.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { serve } from './calls.ts'

const { range, cluster, others, datapath, uplinkMtu } = JSON.parse(process.argv[2])
const maps = '/sys/fs/bpf/tc/globals'
const socket = '/run/cilium/cilium.sock'
const stateFile = '/run/cilium/state.json'

const sh = (script: string) => execFileSync('sh', ['-ec', script], { encoding: 'utf8' })
const sys = (link: string, file: string) => readFileSync(`/sys/class/net/${link}/${file}`, 'utf8').trim()
const exists = (link: string) => existsSync(`/sys/class/net/${link}`)
const octets = (address: string) => address.split('/')[0].replaceAll('.', ' ')
const u32 = (number: number) => [...Buffer.from(Uint32Array.of(number).buffer)].join(' ')
const bytesOfMac = (mac: string) => `0x${mac.replaceAll(':', ' 0x')}`
const put = (map: string, key: string, value: string) =>
  `bpftool map update pinned ${maps}/${map} key ${key} value ${value}`
const attach = (link: string, side: string, program: string) =>
  `printf 'qdisc replace dev ${link} clsact\\nfilter replace dev ${link} ${side} pref 2 handle 1 bpf da pinned /sys/fs/bpf/programs/${program}\\n' | tc -batch -`

const isFirstStart = !existsSync(stateFile)
const state = isFirstStart ? { endpoints: {}, reserved: [], ends: [] } : JSON.parse(readFileSync(stateFile, 'utf8'))
const save = () => writeFileSync(stateFile, JSON.stringify(state))

function chooseRouter(): string {
  const kept = sh('ip -4 -o address show cilium_host scope link 2>/dev/null || :').match(/inet ([\d.]+)/)?.[1]
  if (kept) return kept
  // The real one takes any address of the range. This is the one that hurts: the first pod's.
  const taken = range.replace('0/24', '2')
  sh(`ip link add cilium_host type veth peer name cilium_net || :; ip address add ${taken}/32 dev cilium_host`)
  return taken
}

function setUpNode() {
  state.router ??= chooseRouter()
  const { router } = state
  if (isFirstStart)
    sh(`mkdir -p /run/cilium ${maps}
      bpftool prog loadall ${datapath} /sys/fs/bpf/programs pinmaps ${maps}
      ip link add cilium_vxlan mtu ${uplinkMtu} up type vxlan external dstport 8473
      iptables -A OUTPUT -j MARK --set-xmark 0xc00/0xf00
      iptables -t nat -N CILIUM_POST_nat
      iptables -t nat -I POSTROUTING -j CILIUM_POST_nat
      iptables -t nat -A CILIUM_POST_nat -s ${range} ! -d ${cluster} ! -o cilium_+ -j MASQUERADE
      iptables -t nat -A CILIUM_POST_nat ! -s ${range} ! -d ${range} -o cilium_host -j SNAT --to-source ${router}`)
  const mac = bytesOfMac(sys('cilium_host', 'address'))
  sh(`for link in cilium_host cilium_net; do ip link set $link arp off mtu ${uplinkMtu} up; done
    for link in cilium_host cilium_net cilium_vxlan; do
      echo 0 > /proc/sys/net/ipv4/conf/$link/rp_filter
      echo 1 > /proc/sys/net/ipv4/conf/$link/accept_local
    done
    echo 0 > /proc/sys/net/ipv4/conf/all/rp_filter
    ${put('links', '0 0 0 0', `${u32(+sys('cilium_host', 'ifindex'))} ${mac} ${mac}`)}
    ${attach('cilium_host', 'egress', 'cil_from_host')}
    ${attach('cilium_vxlan', 'ingress', 'cil_from_overlay')}
    ip route replace ${router} dev cilium_host proto kernel scope link
    ip route replace ${range} via ${router} dev cilium_host proto kernel src ${router}`)
  for (const other of others)
    sh(`${put('tunnels', octets(other.range), `${u32(+sys('cilium_vxlan', 'ifindex'))} ${octets(other.address)}`)}
      ip route replace ${other.range} via ${router} dev cilium_host proto kernel src ${router} mtu ${uplinkMtu - 50}`)
}

function build(endpoint) {
  const value = `${u32(endpoint['interface-index'])} ${bytesOfMac(endpoint.mac)} ${bytesOfMac(endpoint['host-mac'])}`
  sh(`${put('links', octets(endpoint.addressing.ipv4), value)}
    ${attach(endpoint['interface-name'], 'ingress', 'cil_from_container')}`)
}

const free = (address: string) => {
  state.reserved = state.reserved.filter((one) => one !== address)
}
const isUsed = (address: string) => Object.values(state.endpoints).some(({ addressing }) => addressing.ipv4 === address)

function remove(id: string) {
  const { addressing, 'interface-name': link } = state.endpoints[id]
  delete state.endpoints[id]
  free(addressing.ipv4)
  sh(`bpftool map delete pinned ${maps}/links key ${octets(addressing.ipv4)} 2>/dev/null || :
    ip link set ${link} down 2>/dev/null || :`)
}

let refusedPod: string | undefined

function create(endpoint) {
  const id = `cni-attachment-id:${endpoint['container-id']}:${endpoint['container-interface-name']}`
  if (!endpoint.state) return [422, 'state in body is required']
  if (id in state.endpoints) return [400, `endpoint for CNI attachment ID ${id} already exists`]
  if (isUsed(endpoint.addressing.ipv4)) return [400, `IP ipv4:${endpoint.addressing.ipv4} is already in use`]
  if (endpoint['k8s-pod-name'] === refusedPod) return [500, 'unable to insert endpoint into manager']
  state.endpoints[id] = endpoint
  try {
    build(endpoint)
  } catch (error) {
    if (!endpoint['sync-build-endpoint']) return [201, described(endpoint)]
    remove(id)
    return [500, error.message]
  }
  return [201, described(endpoint)]
}

const described = (endpoint) => ({
  status: {
    state: 'ready',
    'external-identifiers': {
      'cni-attachment-id': `${endpoint['container-id']}:${endpoint['container-interface-name']}`,
      'k8s-namespace': endpoint['k8s-namespace'],
      'k8s-pod-name': endpoint['k8s-pod-name'],
    },
    networking: {
      addressing: [endpoint.addressing],
      ...Object.fromEntries(
        ['interface-name', 'interface-index', 'mac', 'host-mac'].map((key) => [key, endpoint[key]]),
      ),
    },
  },
})

function answer(method: string, url: URL, body: string) {
  const [, , kind, id] = decodeURIComponent(url.pathname).split('/')
  const call = `${method} ${kind}`
  if (call === 'GET config') return [200, { status: { deviceMTU: uplinkMtu, routeMTU: uplinkMtu - 50 } }]
  if (call === 'PUT endpoint') return create(JSON.parse(body))
  if (kind === 'endpoint' && !(id in state.endpoints)) return [404]
  if (call === 'GET endpoint') return [200, described(state.endpoints[id])]
  if (call === 'DELETE endpoint') return [200, remove(id)]
  if (kind !== 'ipam') return [404, `path ${url.pathname} was not found`]
  if (url.searchParams.get('pool') !== 'default') return [500, `unable to restore IP ${id}: pool name must be provided`]
  if (method === 'DELETE') return isUsed(id) ? [500, 'IP is in use by endpoint'] : [200, free(id)]
  if (state.reserved.includes(id) || id === state.router) return [500, 'provided IP is already allocated']
  state.reserved.push(id)
  return [200]
}

function listConnections(): string[] {
  return JSON.parse(sh(`bpftool -j map dump pinned ${maps}/cilium_ct4_global`)).map((entry) => {
    const [key, value] = [Buffer.from(entry.key.map(Number)), Buffer.from(entry.value.map(Number))]
    const ends = [
      `${key.subarray(0, 4).join('.')}:${key.readUInt16BE(10)}`,
      `${key.subarray(4, 8).join('.')}:${key.readUInt16BE(8)}`,
    ]
    const kind = { 0: 'OUT', 1: 'IN', 4: 'SVC' }[key[13]]
    const seen = (at: number) => `0x${value.toString('hex', at, at + 1)}`
    return `TCP ${kind} ${(kind === 'SVC' ? ends.toReversed() : ends).join(' -> ')} expires=${value.readUInt32LE(32)} Packets=0 Bytes=0 RxFlagsSeen=${seen(43)} LastRxReport=0 TxFlagsSeen=${seen(42)} LastTxReport=0 Flags=0x0010 [ SeenNonSyn ] RevNAT=${value.readUInt16BE(38)} SourceSecurityID=0 BackendID=${value[8]} NatPort=0`
  })
}

/** What cilium-dbg.sh prints. */
const lists = {
  'bpf ct list global': listConnections,
  'bpf lb list': () =>
    state.ends.map((end, slot) => `${state.ends[0]}/TCP (${slot})  ${slot ? `${end}/TCP` : '0.0.0.0:0'} (7) (${slot})`),
  'bpf lb list --frontends': () =>
    state.ends.map((_end, slot) => `${state.ends[0]}/TCP (${slot})  ${slot} 0[0] (7) [0x0 0x0]`),
}

mkdirSync('/run/cilium', { recursive: true })
setUpNode()
for (const [id, endpoint] of Object.entries(state.endpoints))
  if (exists(endpoint['interface-name'])) build(endpoint)
  else remove(id)
state.reserved = state.reserved.filter(isUsed)
save()

rmSync(socket, { force: true })
createServer(async (request, response) => {
  const body = await text(request)
  if (request.url === '/cilium-dbg') return void response.end(`${lists[body]().join('\n')}\n`)
  const [status, said] = answer(request.method, new URL(request.url, 'http://localhost'), body)
  save()
  response.writeHead(status).end(said === undefined ? '' : `${JSON.stringify(said)}\n`)
}).listen(socket, () =>
  serve({
    pid: () => process.pid,
    /** The pods that have an endpoint, and the addresses that are reserved. */
    known: () => ({
      pods: Object.values(state.endpoints)
        .map((endpoint) => endpoint['k8s-pod-name'])
        .sort(),
      addresses: state.reserved.toSorted(),
    }),
    refuse(pod?: string) {
      refusedPod = pod
    },
    /** The Service's ADDRESS:PORT, then its two backends. New connections get the second. */
    balance(ends: string[]) {
      state.ends = ends
      save()
      for (const [id, end] of ends.entries()) {
        const [address, port] = end.split(':')
        sh(put('ends', u32(id), `${octets(address)} ${port >> 8} ${port & 255}`))
      }
    },
  }),
)
