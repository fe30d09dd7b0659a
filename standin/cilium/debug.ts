/** What cilium-dbg of 1.19 prints. The lists of `bpf` are read from the kernel, and the others from the agent. */
import { attachmentOf, type Endpoint, type Endpoints, identityOf } from './endpoints.ts'
import { addressAt, dump, globals, protocols, u8 } from './maps.ts'
import { allowances, directions, type Enforcement } from './policy.ts'

const protocolName = (number: number | undefined) => Object.keys(protocols).find((name) => protocols[name] === number)
const endAt = (bytes: Buffer) => `${addressAt(bytes, 0)}:${bytes.readUInt16BE(4)}`

const stateOf = ({ verdicts }: Endpoints, endpoint: Endpoint): string =>
  !endpoint.known && attachmentOf(endpoint)
    ? 'waiting-for-identity'
    : verdicts.has(endpoint.id)
      ? 'ready'
      : 'regenerating'

export function described(endpoints: Endpoints, endpoint: Endpoint): object {
  const verdict = endpoints.verdicts.get(endpoint.id)
  const realized = directions.map((direction) => [
    `allowed-${direction}-identities`,
    verdict && allowances(verdict, direction).flatMap((one) => (one.protocol === 'ANY' ? one.identity : [])),
  ])
  const { id, addressing, mac, 'host-mac': hostMac, 'interface-name': link } = endpoint
  return {
    id,
    status: {
      state: stateOf(endpoints, endpoint),
      identity: { id: identityOf(endpoint) },
      'external-identifiers': { 'cni-attachment-id': attachmentOf(endpoint) },
      networking: { addressing: [addressing], mac, 'host-mac': hostMac, 'interface-name': link },
      policy: { realized: Object.fromEntries(realized) },
    },
  }
}

function endpointTable(endpoints: Endpoints): string[] {
  const rows = endpoints.all.map((one) => {
    const modes = directions.map((side) => (endpoints.verdicts.get(one.id)?.[side] ? 'Enabled' : 'Disabled'))
    return [one.id, ...modes, identityOf(one), one.addressing.ipv4, stateOf(endpoints, one)].join('   ')
  })
  return ['ENDPOINT   POLICY (ingress)   POLICY (egress)   IDENTITY   IPv4   STATUS', ...rows]
}

async function policyMaps(): Promise<string[]> {
  const maps = Map.groupBy(await dump('policy'), ({ key }) => key.readUInt32LE(4))
  if (maps.size === 0) return ['no maps found']
  const row = ({ key }: { key: Buffer }) => {
    const [bits, first, protocol] = [key.readUInt32LE(0) - 72, key.readUInt16BE(14), protocolName(key[13])]
    const ports = bits === 24 ? `${first}/` : bits > 8 ? `${first}-${first + 2 ** (24 - bits) - 1}/` : ''
    return `Allow   ${key[12] ? 'Egress' : 'Ingress'}   ${key.readUInt32LE(8)}   ${ports}${protocol}   NONE   disabled   -   -   ${bits}   0`
  }
  return [...maps].flatMap(([id, entries]) => [
    `Endpoint ID: ${id}\nPath: ${globals}/cilium_policy\n`,
    'POLICY   DIRECTION   IDENTITY   PORT/PROTO   PROXY PORT   AUTH TYPE   BYTES   PACKETS   PREFIX   COOKIE',
    ...entries.map(row),
    '\n',
  ])
}

async function services(asSlots: boolean): Promise<string[]> {
  const [slots, all] = await Promise.all([dump('lb4_services'), dump('lb4_backends')])
  const backends = new Map(all.map(({ key, value }) => [key.readUInt32LE(0), value]))
  const rows = slots.map(({ key, value }) => {
    const [slot, protocol, id, service] = [
      key.readUInt16LE(6),
      protocolName(key[8]),
      value.readUInt32LE(0),
      value.readUInt16BE(6),
    ]
    const backend = backends.get(id)
    const said = asSlots
      ? `${id} ${value.readUInt16LE(4)}[0] (${service}) [0x0 0x0]`
      : `${backend ? `${endAt(backend)}/${protocol}` : '0.0.0.0:0'} (${service}) (${slot})`
    return `${endAt(key)}/${protocol} (${slot})   ${said}`
  })
  return ['SERVICE ADDRESS   BACKEND ADDRESS (REVNAT_ID) (SLOT)', ...rows]
}

const entryFlags = Object.entries({ RxClosing: 1, TxClosing: 2, SeenNonSyn: 16 })

async function connections(): Promise<string[]> {
  return (await dump('ct4_global')).map(({ key, value }) => {
    const ends = [`${addressAt(key, 0)}:${key.readUInt16BE(10)}`, `${addressAt(key, 4)}:${key.readUInt16BE(8)}`]
    const kind = { 0: 'OUT', 1: 'IN', 4: 'SVC' }[key.readUInt8(13)]
    const flags = value.readUInt16LE(36)
    const names = entryFlags.flatMap(([name, bit]) => (flags & bit ? `${name} ` : [])).join('')
    return [
      `TCP ${kind} ${(kind === 'SVC' ? ends.toReversed() : ends).join(' -> ')} expires=${value.readUInt32LE(32)}`,
      `Packets=0 Bytes=0 RxFlagsSeen=0x${u8(value.readUInt8(43))} LastRxReport=${value.readUInt32LE(52)}`,
      `TxFlagsSeen=0x${u8(value.readUInt8(42))} LastTxReport=${value.readUInt32LE(48)} Flags=0x00${u8(flags)} [ ${names}]`,
      `RevNAT=${value.readUInt16BE(38)} SourceSecurityID=${value.readUInt32LE(44)} BackendID=${value.readUInt32LE(8)} NatPort=0`,
    ].join(' ')
  })
}

/** @throws for a command that it does not have */
export async function ciliumDbg(endpoints: Endpoints, command: string): Promise<string[]> {
  const [, mode] = /^config PolicyEnforcement=(default|always|never)$/.exec(command) ?? []
  if (mode !== undefined) {
    endpoints.enforcement = mode as Enforcement
    return endpoints.sync().then(() => [])
  }
  const commands: Record<string, () => string[] | Promise<string[]>> = {
    config: () => [`PolicyEnforcement : ${endpoints.enforcement}`],
    'endpoint list': () => endpointTable(endpoints),
    'endpoint list -o json': () => [JSON.stringify(endpoints.all.map((one) => described(endpoints, one)))],
    'bpf policy get --all -n': policyMaps,
    'bpf lb list': () => services(false),
    'bpf lb list --frontends': () => services(true),
    'bpf ct list global': connections,
    // It has no parts, so the table has no rows.
    'shell -- db/show --columns=Level,Module,Component,Message,Error health': () => [
      'Level   Module   Component   Message   Error',
    ],
  }
  const lines = commands[command]
  if (lines === undefined) throw new Error(`unknown command "${command}" for "cilium-dbg"`)
  return await lines()
}
