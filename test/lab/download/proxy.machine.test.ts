import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import { type AddressInfo, connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { getCACertificates, setDefaultCACertificates } from 'node:tls'
import { expect, test, vi } from 'vitest'
import { downloadK3s } from '../../../src/lab/download/download.ts'
import { createAuthority, issue } from '../../../standin/certificates.ts'
import { anInternet, program, version } from './internet.ts'

async function portOf(server: Server): Promise<number> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  return (server.address() as AddressInfo).port
}

test('all connections go through the proxy of HTTPS_PROXY, with TLS to the real hosts', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'proxy-'))
  await using internet = await anInternet()
  await createAuthority(join(folder, 'ca'), 'ca')
  await issue(join(folder, 'ca'), join(folder, 'own'), { name: 'own', dns: [...internet.mirrors.keys()] })
  const read = (name: string) => readFileSync(join(folder, name), 'utf8')
  const hosts = createTlsServer({ cert: read('own.crt'), key: read('own.key') }, (request, response) =>
    internet.answer(request.headers.host ?? '', request, response),
  )
  const hostsPort = await portOf(hosts)

  const opened: string[] = []
  const proxy = createServer((_, response) => response.writeHead(405).end('only CONNECT'))
  proxy.on('connect', (request, client) => {
    opened.push(`${request.headers['proxy-authorization']} ${request.url}`)
    const target = connect(hostsPort, '127.0.0.1', () => {
      client.write('HTTP/1.1 200 Connection Established\r\n\r\n')
      client.pipe(target).pipe(client)
    })
    for (const socket of [client, target]) socket.on('error', () => {})
  })
  const proxyPort = await portOf(proxy)

  const usual = getCACertificates('default')
  setDefaultCACertificates([...usual, read('ca.crt')])
  for (const name of ['no_proxy', 'NO_PROXY']) vi.stubEnv(name, '')
  for (const name of ['https_proxy', 'HTTPS_PROXY']) vi.stubEnv(name, `http://alice:secret@127.0.0.1:${proxyPort}`)
  try {
    const cilium = { version: '1.18.6', chart: { repo: 'https://helm.cilium.io' } }
    const progress = { say: () => {}, show: () => {} }
    const real = await downloadK3s({ release: 'stable', cilium, mirrors: new Map() }, join(folder, version), progress)
    expect(readFileSync(real.binary)).toEqual(program)
    const login = `Basic ${Buffer.from('alice:secret').toString('base64')}`
    expect(new Set(opened)).toEqual(new Set([...internet.mirrors.keys()].map((host) => `${login} ${host}:443`)))
  } finally {
    vi.unstubAllEnvs()
    setDefaultCACertificates(usual)
    for (const server of [hosts, proxy]) {
      server.closeAllConnections()
      server.close()
    }
    rmSync(folder, { recursive: true })
  }
})
