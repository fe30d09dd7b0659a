import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { sha256 } from '../../../src/engine/json.ts'

/**
 * The hosts that `lab up` downloads from, as servers on loopback that behave like them: channels and files redirect to other
 * hosts, files can be asked for in part, and the registry wants a token.
 */
export interface Internet extends AsyncDisposable {
  /** Each host's server. */
  mirrors: Map<string, URL>
  /** What a host answers. */
  answer(host: string, request: IncomingMessage, response: ServerResponse): void
  /** `HOST PATH`, with the range where one is asked for. */
  requests: string[]
  /** The connection breaks once after so many bytes of this file. */
  breaks: Map<string, number>
  /** What the servers send in place of a file. */
  changed: Map<string, Buffer>
  /** Where the files of releases really are. */
  assets: string
}

export const version = 'v1.36.1+k3s1'
export const program = Buffer.alloc(300_000, 'the program k3s ')
export const images = Buffer.alloc(500_000, 'images of K3s ')

const amd64 = process.arch === 'x64'
export const programName = amd64 ? 'k3s' : 'k3s-arm64'
const architecture = amd64 ? 'amd64' : 'arm64'
export const imagesName = `k3s-airgap-images-${architecture}.tar.zst`

const digestOf = (content: string | Buffer) => `sha256:${sha256(content)}`

/** An image for two platforms. */
function anImage(name: string) {
  const blobs = new Map<string, { content: Buffer; mediaType: string }>()
  const add = (text: string, kind: string) => {
    const content = Buffer.from(text)
    const mediaType = `application/vnd.oci.image.${kind}`
    blobs.set(digestOf(content), { content, mediaType })
    return { mediaType, digest: digestOf(content), size: content.length }
  }
  const manifests = ['amd64', 'arm64', 'unknown'].map((one) => {
    const layer = add(`${name} ${one}`.repeat(5000), 'layer.v1.tar+gzip')
    const config = add(JSON.stringify({ architecture: one, os: 'linux' }), 'config.v1+json')
    const manifest = JSON.stringify({ schemaVersion: 2, config, layers: [layer, layer] })
    const os = one === 'unknown' ? one : 'linux'
    return { ...add(manifest, 'manifest.v1+json'), platform: { os, architecture: one } }
  })
  const list = add(JSON.stringify({ schemaVersion: 2, manifests }), 'index.v1+json')
  return { blobs, digest: list.digest, own: manifests[amd64 ? 0 : 1]?.digest ?? '' }
}

export const agent = anImage('agent')
export const operator = anImage('operator')

/** Cilium's chart, as far as it names images. */
function packedChart(): Buffer {
  const folder = mkdtempSync(join(tmpdir(), 'chart-'))
  mkdirSync(join(folder, 'cilium'))
  const write = (name: string, value: unknown) => writeFileSync(join(folder, 'cilium', name), stringify(value))
  write('Chart.yaml', { name: 'cilium', version: '1.18.6' })
  const common = { override: null, tag: 'v1.18.6', useDigest: true }
  write('values.yaml', {
    image: { ...common, repository: 'quay.io/cilium/cilium', digest: agent.digest },
    securityContext: { capabilities: { ciliumAgent: ['NET_ADMIN', 'SYS_RESOURCE'] } },
    operator: {
      image: { ...common, repository: 'quay.io/cilium/operator', genericDigest: operator.digest, suffix: '' },
    },
  })
  execFileSync('tar', ['-czf', 'chart.tgz', 'cilium'], { cwd: folder })
  const content = readFileSync(join(folder, 'chart.tgz'))
  rmSync(folder, { recursive: true })
  return content
}

type Handler = (path: string, request: IncomingMessage, response: ServerResponse) => void

export async function anInternet(): Promise<Internet> {
  const requests: string[] = []
  const breaks = new Map<string, number>()
  const changed = new Map<string, Buffer>()
  const chart = packedChart()
  const none: Handler = (_path, _request, response) => response.writeHead(404).end('not found')
  const redirect = (response: ServerResponse, location: string) => response.writeHead(302, { location }).end()

  /** Sends a file, or the rest of it. */
  const send = (name: string, real: Buffer, request: IncomingMessage, response: ServerResponse) => {
    const content = changed.get(name) ?? real
    const from = Number(/^bytes=(\d+)-$/.exec(request.headers.range ?? '')?.[1] ?? 0)
    if (from >= content.length) return void response.writeHead(416).end()
    const part = content.subarray(from)
    const range = { 'content-range': `bytes ${from}-${content.length - 1}/${content.length}` }
    response.writeHead(from > 0 ? 206 : 200, { 'content-length': part.length, ...(from > 0 ? range : {}) })
    const bytes = breaks.get(name)
    if (bytes === undefined) return void response.end(part)
    breaks.delete(name)
    response.write(part.subarray(0, bytes), () => response.destroy())
  }

  const assets = new Map([
    [programName, program],
    [imagesName, images],
    [
      `sha256sum-${architecture}.txt`,
      Buffer.from(`${sha256(images)}  ${imagesName}\n${sha256(program)}  ${programName}\n`),
    ],
  ])
  const repositories = new Map([
    ['cilium/cilium', agent],
    ['cilium/operator-generic', operator],
  ])
  const hosts: Record<string, Handler> = {
    'update.k3s.io': (path, request, response) =>
      /^\/v1-release\/channels\/(stable|v1\.36)$/.test(path)
        ? redirect(response, `https://github.com/k3s-io/k3s/releases/tag/${version}`)
        : none(path, request, response),
    'github.com': (path, request, response) => {
      const [, name = ''] = /^\/k3s-io\/k3s\/releases\/download\/v1\.36\.1%2Bk3s1\/(.+)$/.exec(path) ?? []
      if (!assets.has(name)) return none(path, request, response)
      redirect(response, `${internet.assets}/${name}?signature=abc`)
    },
    'release-assets.githubusercontent.com': (path, request, response) => {
      const name = path.slice(1).replace('?signature=abc', '')
      send(name, assets.get(name) ?? Buffer.of(), request, response)
    },
    'helm.cilium.io': (path, request, response) => {
      if (path === '/cilium-1.18.6.tgz') return send('chart', chart, request, response)
      const entry = { version: '1.18.6', digest: sha256(chart), urls: ['cilium-1.18.6.tgz'] }
      response.end(stringify({ apiVersion: 'v1', entries: { cilium: [entry] } }))
    },
    'quay.io': (path, request, response) => {
      if (path.startsWith('/v2/auth?')) return void response.end(JSON.stringify({ token: `for ${path.slice(9)}` }))
      const [, name = '', kind, reference = ''] = /^\/v2\/(.+)\/(manifests|blobs)\/(.+)$/.exec(path) ?? []
      const scope = `repository:${name}:pull`
      const token = `Bearer for ${new URLSearchParams({ service: 'quay.io', scope })}`
      if (request.headers.authorization !== token) {
        const challenge = `Bearer realm="https://quay.io/v2/auth",service="quay.io",scope="${scope}"`
        return void response.writeHead(401, { 'www-authenticate': challenge }).end('{}')
      }
      const blob = repositories.get(name)?.blobs.get(reference)
      if (blob === undefined) return none(path, request, response)
      if (kind === 'blobs') return redirect(response, `https://cdn01.quay.io/${name}/${reference}?signature=abc`)
      response.writeHead(200, { 'content-type': blob.mediaType }).end(changed.get(reference) ?? blob.content)
    },
    'cdn01.quay.io': (path, request, response) => {
      // Like S3, which takes either a signature or this header.
      if (request.headers.authorization !== undefined) return void response.writeHead(400).end()
      const [, name = '', digest = ''] = /^\/(.+)\/(.+)\?signature=abc$/.exec(path) ?? []
      send(digest, repositories.get(name)?.blobs.get(digest)?.content ?? Buffer.of(), request, response)
    },
  }

  const answer: Internet['answer'] = (host, request, response) => {
    const { range } = request.headers
    requests.push(`${host} ${request.url}${range === undefined ? '' : ` ${range}`}`)
    hosts[host]?.(request.url ?? '', request, response)
  }
  const servers: Server[] = []
  const mirrors = new Map<string, URL>()
  for (const host of Object.keys(hosts)) {
    const server = createServer((request, response) => answer(host, request, response))
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    servers.push(server)
    mirrors.set(host, new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}`))
  }
  const internet = {
    mirrors,
    answer,
    requests,
    breaks,
    changed,
    assets: 'https://release-assets.githubusercontent.com',
    async [Symbol.asyncDispose]() {
      for (const server of servers) {
        server.closeAllConnections()
        server.close()
      }
    },
  }
  return internet
}
