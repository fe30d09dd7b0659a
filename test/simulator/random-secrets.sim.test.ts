/** Two clusters differ only in their secrets. A digest that confirmed a guess at one would differ between them too. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { afterEach, expect, test, vi } from 'vitest'
import { parse, stringify } from 'yaml'
import { CommandLog, logged } from '../../src/access/ssh/logging.ts'
import { createRedactor } from '../../src/access/ssh/secrets.ts'
import { readJournal } from '../../src/engine/journal.ts'
import { inventoryDigests } from '../../src/inventory/digest.ts'
import { reportPage } from '../../src/report/html/page.ts'
import { changesText, planText } from '../../src/report/plan-text.ts'
import { partsIn, type RandomSecret, randomSecrets } from '../support/random-secrets.ts'
import { inventoryOf } from './base.ts'
import { configFile, putFile, unitFile } from './cluster/k3s.ts'
import { makeCluster } from './cluster/make.ts'
import { journalBytes } from './operator/disk.ts'
import { OperatorProcess } from './operator/process.ts'
import { rest, shapeWith } from './owner/deeds.ts'
import { Site } from './owner/site.ts'
import { Simulation } from './simulation.ts'

afterEach(() => vi.restoreAllMocks())

type Next = () => { name: string; NAME: string; secret: string }

function valuesWith(next: Next) {
  const entry = () => [next()].map(({ name, secret }) => [name, secret])
  const [variable, argument] = [next(), next()]
  return {
    ...Object.fromEntries(entry()),
    bpf: Object.fromEntries(entry()),
    extraConfig: Object.fromEntries(entry()),
    podAnnotations: Object.fromEntries(entry()),
    extraEnv: [{ name: variable.NAME, value: variable.secret }],
    extraArgs: [`--${argument.name}=${argument.secret}`, `--${next().name}`, next().secret],
    etcd: { endpoints: [`https://bob@corp.example:${next().secret}@etcd.lan/${next().secret}`] },
    extraInitContainers: [{ name: 'own', image: 'own:1', command: ['sh', '-c', `login ${next().secret}`] }],
  }
}

function plant({ state }: Site, next: Next): void {
  const pair = (key: 'name' | 'NAME') => [next()].map((one) => `${one[key]}=${one.secret}`).join()
  const [inUnit, inConfig, inDropIn, flag] = [pair('name'), pair('name'), pair('NAME'), next()]
  const variables = [
    pair('NAME'),
    `HTTP_PROXY=http://bob@corp.example:${next().secret}@proxy.lan:3128`,
    `HTTPS_PROXY=bob:${next().secret}@proxy.lan:3128`,
    `${next().NAME}='https://hooks.example/${next().secret}'`,
    `# ${next().secret}`,
  ]
  const [comment, command, cni] = [next().secret, next().secret, next()]
  for (const node of Object.values(state.nodes)) {
    const unit = unitFile(node)
    // Only simulated servers record their arguments.
    const isServer = node.role === 'server'
    const words = [...(isServer ? ['--kubelet-arg', inUnit] : []), `--${flag.name}=${flag.secret}`]
    const lines = words.map((word) => `\t'${word}' \\\n`).join('')
    putFile(node, unit, `${node.files[unit].text.trimEnd()}\n${lines}\nExecStartPre=/bin/login ${command}\n`)
    putFile(node, `${unit}.d/own.conf`, `[Service]\nEnvironment="${inDropIn}"\n`)
    putFile(node, `${unit}.env`, `${variables.join('\n')}\n`, 0o600)
    const own = isServer ? stringify({ 'kube-proxy-arg': [inConfig] }) : ''
    putFile(node, configFile, `${node.files[configFile]?.text ?? ''}${own}# ${comment}\n`, 0o600)
    putFile(node, '/etc/cni/net.d/99-mine.conf', JSON.stringify({ name: 'mine', [cni.name]: cni.secret }))
    node.unit.words.push(...words)
    if (isServer) node.runs.args.push('--kube-proxy-arg', inConfig, ...words)
  }
}

/** Moves a cluster and rolls it back. */
async function stored(secrets: readonly RandomSecret[], which: 'value' | 'other') {
  const left = [...secrets]
  const next = () => {
    const { name, [which]: secret } = left.shift()
    return { name, NAME: name.toUpperCase(), secret }
  }
  const folder = mkdtempSync(join(tmpdir(), 'secrets-'))
  const log = new CommandLog(folder, createRedactor())
  vi.restoreAllMocks()
  const { node } = OperatorProcess.prototype
  vi.spyOn(OperatorProcess.prototype, 'node').mockImplementation(function (name) {
    return logged(node.call(this, name), log)
  })

  const shape = { ...shapeWith(1), flags: 'unit' } as const
  const plain = inventoryOf(shape)
  const values = valuesWith(next)
  const inventory = {
    ...plain,
    cilium: { ...plain.cilium, values },
    k3s: { harmlessFlags: secrets.map(({ name }) => name) },
    digests: inventoryDigests(stringify({ cluster: plain.cluster, nodes: plain.nodes, cilium: { values } }), null),
  }
  const site = new Site(new Simulation(makeCluster(shape, 1)), inventory)
  plant(site, next)
  const unit = () => site.state.nodes.s1.files[unitFile(site.state.nodes.s1)].text
  const before = unit()
  expect(await site.type('run')).toBeNull()
  expect(unit()).toContain('flannel-backend=none')
  const { extraInitContainers, ...others } = values
  const installed = parse(site.state.cilium.release.values)
  expect(installed).toMatchObject(others)
  expect(installed.extraInitContainers).toEqual(expect.arrayContaining(extraInitContainers))
  await rest(site)
  const [{ of, disk }] = site.runs
  expect(await site.type('rollback')).toBeNull()
  expect(unit()).toBe(before)

  const { plan, facts } = of
  const bytes = journalBytes(disk)
  const journal = await readJournal({ name: 'journal', read: async () => bytes })
  const wide = { colour: false, width: 200, maxDiffLines: Number.POSITIVE_INFINITY, verbose: true }
  const nothing = { policies: null, baseline: null, verification: null, comparison: null, flows: null, after: null }
  const about = { toolVersion: '0', madeAt: plan.createdAt, runId: 'run', runDir: '/', pairs: [], beforehand: [] }
  const records = Object.entries(disk.files).filter(([path]) => !path.startsWith('backups/'))
  const logs = readdirSync(folder).map((file) => readFileSync(join(folder, file), 'utf8'))
  log.close()
  rmSync(folder, { recursive: true })
  const texts = [JSON.stringify([plan, facts]), Buffer.from(bytes).toString(), ...records.map(([, { text }]) => text)]
  const shown = [
    planText(plan, wide),
    changesText(plan, plan.steps, wide),
    reportPage({ ...nothing, ...about, plan, journal, before: facts }),
  ]
  return {
    all: [...texts, ...shown, ...logs].join('\n'),
    // `prev` and `planDigest` cover the plan's id and time.
    pieces: [...texts, ...(logs.join().match(/\b[0-9a-f]{64}\b/g) ?? [])]
      .join('\n')
      .replaceAll(plan.id, '')
      .replaceAll(plan.createdAt, '')
      .replaceAll(/"(prev|planDigest)":"[^"]+"/g, '')
      .split(/[\n,]/),
  }
}

test('no part of a secret is stored or shown outside the backups, and nothing there depends on one', async () => {
  const property = fc.asyncProperty(randomSecrets(30), async (secrets) => {
    const [one, other] = [await stored(secrets, 'value'), await stored(secrets, 'other')]
    const values = secrets.map(({ value }) => value)
    expect(partsIn(one.all, values)).toEqual([])
    expect(one.all).toContain('HTTPS_PROXY=***')
    expect(one.pieces.filter((piece, at) => piece !== other.pieces[at]).slice(0, 5)).toEqual([])
  })
  // A case has two whole moves. test/cluster/k3s/shown-files.test.ts tries many more secrets.
  await fc.assert(property, { numRuns: 1 })
})
