import { execFileSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { FailedError, InputError } from '../../../src/base/errors.ts'
import { downloadK3s } from '../../../src/lab/download/download.ts'
import { agent, anInternet, type Internet, images, imagesName, program, programName, version } from './internet.ts'

let internet: Internet
let folder: string
/** What a person sees in a log. */
let said: string[]
let shown: string[]

beforeEach(async () => {
  // This machine's own proxy would not reach the servers.
  for (const name of ['no_proxy', 'NO_PROXY']) vi.stubEnv(name, '127.0.0.1')
  internet = await anInternet()
  folder = mkdtempSync(join(tmpdir(), 'download-'))
  said = []
  shown = []
})
afterEach(async () => {
  await internet[Symbol.asyncDispose]()
  rmSync(folder, { recursive: true })
  vi.unstubAllEnvs()
})

const cilium = { version: '1.18.6', chart: { repo: 'https://helm.cilium.io' } }

const download = (release: string, wanted = cilium) =>
  downloadK3s({ release, cilium: wanted, mirrors: internet.mirrors }, folder, {
    say: (line) => said.push(line),
    show: (text) => shown.push(text),
  })

const isForTheRest = (request: string) => request.startsWith('release-assets') && / bytes=[1-9]\d*-$/.test(request)

/** All files below the folder. */
const filesThere = () =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => entry.name)

test('a channel is downloaded with all images and the chart, and the second time nothing is', async () => {
  const real = await download('v1.36')
  expect(readFileSync(real.binary)).toEqual(program)
  expect(real.archives).toHaveLength(3)
  expect(readFileSync(real.archives[0] ?? '')).toEqual(images)
  expect(real.chart?.version).toBe('1.18.6')
  expect(said).toEqual([
    `downloading K3s ${version} and its images`,
    "downloading Cilium's chart 1.18.6",
    'downloading the image quay.io/cilium/cilium:v1.18.6',
    'downloading the image quay.io/cilium/operator-generic:v1.18.6',
  ])
  expect(shown).toContain(`${imagesName}: 1 of 1 MB`)

  internet.requests.length = 0
  expect(await download('stable')).toEqual(real)
  expect(internet.requests).toEqual(['update.k3s.io /v1-release/channels/stable'])
  internet.requests.length = 0
  expect(await download(version)).toEqual(real)
  expect(internet.requests).toEqual([])
})

test("an image's archive has this platform's image under its tag", async () => {
  const { archives } = await download(version)
  const read = (name: string) => execFileSync('tar', ['-xOf', archives[1] ?? '', name], { encoding: 'utf8' })
  expect(JSON.parse(read('oci-layout'))).toEqual({ imageLayoutVersion: '1.0.0' })
  const { manifests } = JSON.parse(read('index.json'))
  expect(manifests).toMatchObject([
    {
      mediaType: 'application/vnd.oci.image.manifest.v1+json',
      digest: agent.own,
      annotations: { 'io.containerd.image.name': 'quay.io/cilium/cilium:v1.18.6' },
    },
  ])
  const manifest = JSON.parse(read(`blobs/${agent.own.replace(':', '/')}`))
  for (const { digest } of [manifest.config, ...manifest.layers]) {
    expect(read(`blobs/${digest.replace(':', '/')}`)).toBe(agent.blobs.get(digest)?.content.toString('utf8'))
  }
})

test('a download goes on where the connection broke', async () => {
  internet.breaks.set(imagesName, 300_000)
  const { archives } = await download(version)
  expect(readFileSync(archives[0] ?? '')).toEqual(images)
  expect(internet.requests.filter(isForTheRest)).toHaveLength(1)
})

test('the next command goes on with what the last one got', async () => {
  internet.breaks.set(imagesName, 300_000)
  const first = download(version)
  await expect.poll(() => internet.breaks.size).toBe(0)
  await internet[Symbol.asyncDispose]()
  await expect(first).rejects.toThrow('cannot be reached')
  internet = await anInternet()
  const { archives } = await download(version)
  expect(readFileSync(archives[0] ?? '')).toEqual(images)
  expect(internet.requests.filter(isForTheRest)).toHaveLength(1)
  expect(internet.requests.filter((line) => line.endsWith(`/${programName}`))).toEqual([])
})

test('a file with a wrong checksum is one error, and is removed', async () => {
  internet.changed.set(programName, Buffer.alloc(300_000, 'something else '))
  await expect(download(version)).rejects.toThrow(`${programName} has a wrong checksum`)
  expect(filesThere()).toEqual([])
  internet.changed.clear()
  expect(readFileSync((await download(version)).binary)).toEqual(program)
})

test("an image that is not the one of the chart's digest is refused", async () => {
  internet.changed.set(agent.digest, Buffer.from('{"manifests":[]}'))
  await expect(download(version)).rejects.toThrow(
    `https://quay.io/v2/cilium/cilium/manifests/${agent.digest} has a wrong checksum`,
  )
})

test('without a network, one error says what to do, and nothing is left', async () => {
  await internet[Symbol.asyncDispose]()
  for (const release of ['stable', version]) {
    const error = await download(release).catch((cause: unknown) => cause)
    expect(error).toBeInstanceOf(FailedError)
    expect(error).toMatchObject({ context: { next: expect.stringContaining('--k3s FILE --images DIR') } })
  }
  expect(readdirSync(folder)).toEqual([])
})

test.each(['v9.9', 'v1.36.99+k3s1'])('%s, which K3s does not have, is an input error', async (release) => {
  await expect(download(release)).rejects.toThrow(InputError)
  expect(readdirSync(folder)).toEqual([])
})

test('an unknown version of Cilium is an input error', async () => {
  await expect(download(version, { ...cilium, version: '1.99.0' })).rejects.toThrow(
    'https://helm.cilium.io has no chart of Cilium 1.99.0',
  )
})

test('a redirect to plain http is refused, unless its server was named', async () => {
  const host = 'release-assets.githubusercontent.com'
  internet.assets = internet.mirrors.get(host)?.origin ?? ''
  await download(version)
  rmSync(join(folder, 'k3s'), { recursive: true })
  internet.mirrors.delete(host)
  await expect(download(version)).rejects.toThrow(`${internet.assets} is refused, because it does not use https`)
})
