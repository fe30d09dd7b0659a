/** The agent's API on its socket: api/v1/openapi.yaml, with the quirks of docs/design.md#the-move-in-place. */
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { contains } from './addresses.ts'
import { ciliumDbg, described } from './debug.ts'
import { attachmentOf, type Endpoints, type Requested } from './endpoints.ts'
import { monitor } from './monitor.ts'

const socket = '/run/cilium/cilium.sock'

export interface Mtus {
  deviceMTU: number
  routeMTU: number
}
type Answer = [status: number, body?: unknown]

const isUsed = ({ all }: Endpoints, address: string) => all.some(({ addressing }) => addressing.ipv4 === address)

async function create(endpoints: Endpoints, body: string): Promise<Answer> {
  const { state, 'sync-build-endpoint': waits, ...rest } = JSON.parse(body)
  const requested: Requested = rest
  const [attachment, address] = [attachmentOf(requested), requested.addressing.ipv4]
  if (!state) return [422, 'state in body is required']
  // Before the checks: a second request for the same pod may come meanwhile.
  const known = await endpoints.identify(requested)
  if (endpoints.all.some((one) => attachmentOf(one) === attachment))
    return [400, `endpoint for CNI attachment ID ${attachment} already exists`]
  if (isUsed(endpoints, address)) return [400, `IP ipv4:${address} is already in use`]
  const endpoint = endpoints.add(requested, known)
  await endpoints.build(endpoint).catch(async (error: unknown) => {
    if (!waits) return
    await endpoints.remove(endpoint)
    throw error
  })
  return [201, described(endpoints, endpoint)]
}

function ipam(endpoints: Endpoints, method: string, address: string | undefined): Answer {
  const { allocated, node } = endpoints
  if (address === undefined) {
    const ipv4 = endpoints.allocate()
    return ipv4
      ? [201, { address: { ipv4 }, 'host-addressing': { ipv4: { ip: node.router } } }]
      : [502, 'range is full']
  }
  if (method === 'DELETE') {
    if (isUsed(endpoints, address)) return [500, 'IP is in use by endpoint']
    allocated.delete(address)
    return [200]
  }
  if (!contains(node.podCidr, address)) return [500, 'provided IP is not in the valid range']
  if (allocated.has(address) || address === node.router) return [500, 'provided IP is already allocated']
  allocated.add(address)
  return [200]
}

async function answer(endpoints: Endpoints, mtus: Mtus, method: string, url: URL, body: string): Promise<Answer> {
  const [, , kind, id] = decodeURIComponent(url.pathname).split('/')
  if (kind === 'config') return [200, { status: mtus }]
  if (kind === 'ipam')
    return url.searchParams.get('pool') === 'default'
      ? ipam(endpoints, method, id)
      : [500, `unable to restore IP ${id}: pool name must be provided`]
  if (kind === 'ip') {
    const identity = endpoints.identities.get(url.searchParams.get('cidr') ?? '')
    return identity === undefined ? [404] : [200, [{ identity }]]
  }
  if (kind === 'identity')
    return [...endpoints.identities.values()].includes(Number(id)) ? [200, { id: Number(id) }] : [404]
  if (kind !== 'endpoint') return [404, `path ${url.pathname} was not found`]
  if (id === undefined) return [200, endpoints.all.map((one) => described(endpoints, one))]
  if (method === 'PUT') return await create(endpoints, body)
  const endpoint = endpoints.all.find((one) => `cni-attachment-id:${attachmentOf(one)}` === id)
  if (endpoint === undefined) return [404]
  return [200, method === 'DELETE' ? await endpoints.remove(endpoint) : described(endpoints, endpoint)]
}

export async function serveSocket(endpoints: Endpoints, mtus: Mtus): Promise<void> {
  await rm(socket, { force: true })
  const server = createServer(async (request, response) => {
    try {
      const { method = '', url = '' } = request
      const body = await text(request)
      if (url === '/cilium-dbg' && body.startsWith('monitor')) return monitor(body, response)
      if (url === '/cilium-dbg') return void response.end(`${(await ciliumDbg(endpoints, body)).join('\n')}\n`)
      const [status, said] = await answer(endpoints, mtus, method, new URL(url, 'http://localhost'), body)
      response.writeHead(status).end(said === undefined ? '' : `${JSON.stringify(said)}\n`)
    } catch (error) {
      response.writeHead(500).end(`${JSON.stringify(String(error))}\n`)
    }
  })
  await once(server.listen(socket), 'listening')
}
