import { chmodSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { parse, stringify } from 'yaml'
import type { KubeApi, KubeObject } from '../../../src/access/kube/api.ts'
import { installerOf } from '../../../src/changes/release/installers.ts'
import { sha256 } from '../../../src/engine/json.ts'
import type { TaskContext } from '../../../src/engine/model.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { aServer, shouting } from '../../access/kube/a-server.ts'
import { memoryBackups } from '../../support/memory-backups.ts'
import { someInventory } from '../../support/some-facts.ts'

/** Records how it is called, and talks to the API of its kubeconfig, as the real helm does. */
const fakeHelm = `#!/bin/bash
cd "$HELM_TEST"
printf '%s\\0' "$@" > argv
cat > stdin
env > env
stat -c %a "$KUBECONFIG" "$(dirname "$KUBECONFIG")" > modes
cp "$KUBECONFIG" kubeconfig
port=$(grep -o '127.0.0.1:[0-9]*' "$KUBECONFIG" | cut -d: -f2)
exec 3<>/dev/tcp/127.0.0.1/$port
printf hello >&3
cat <&3 > answer
[ ! -e slow ] || sleep 60
[ ! -e fail ] || { cat fail >&2; exit 1; }
`

let folder: string
let reached: string[]
beforeEach(({ onTestFailed }) => {
  folder = mkdtempSync(join(tmpdir(), 'fake-helm-'))
  writeFileSync(join(folder, 'helm'), fakeHelm)
  chmodSync(join(folder, 'helm'), 0o755)
  vi.stubEnv('PATH', `${folder}:${process.env.PATH}`)
  vi.stubEnv('HELM_TEST', folder)
  // If helm hangs, the files that it has written show how far it got.
  onTestFailed(() => console.error(`helm had written: ${reached.join(', ') || 'nothing'}`))
})
afterEach(() => {
  vi.unstubAllEnvs()
  reached = readdirSync(folder)
  rmSync(folder, { recursive: true })
})

const recorded = (name: string) => readFileSync(join(folder, name), 'utf8')
const argv = () => recorded('argv').split('\0').slice(0, -1)

function task(signal = new AbortController().signal): TaskContext {
  return { runId: 'r', signal, remainingMs: () => 60_000, say: () => {}, note: async () => {} }
}

const clientSecret = 'hunter2'

function world(port: number, secrets: KubeObject[] = []) {
  const deleted: string[] = []
  const kube: Partial<KubeApi> = {
    get: async () => null,
    list: async (_kind, options) => {
      if (options?.labelSelector === 'owner=helm,name=cilium,status=deployed') return []
      expect(options?.labelSelector).toBe(
        'owner=helm,name=cilium,status in (pending-install,pending-upgrade,pending-rollback)',
      )
      return secrets
    },
    delete: async (_kind, name) => {
      deleted.push(name)
    },
  }
  const nodes = { names: ['s1'], get: (name: string) => aServer(name, port), close: async () => {} }
  const inventory = { ...someInventory, cilium: { ...someInventory.cilium, values: { azure: { clientSecret } } } }
  return { world: { inventory, nodes, kube, backups: memoryBackups() } as unknown as World, deleted }
}

const values = 'k8sServiceHost: 127.0.0.1\nsecret: "s3cr3t $(touch pwned) \'"\n'
const repo = { repo: 'https://helm.cilium.io' }

test('installs from a repository, with the values on stdin and a kubeconfig that works', async () => {
  await using api = await shouting()
  vi.stubEnv('HELM_KUBECONTEXT', 'production')
  vi.stubEnv('HELM_NAMESPACE', 'other')
  await installerOf(world(api.port).world, 'helm').apply({ version: '1.17.6', values, chart: repo }, task())
  expect(argv()).toEqual([
    'upgrade',
    '--install',
    'cilium',
    'cilium',
    '--repo',
    'https://helm.cilium.io',
    '--version',
    '1.17.6',
    '--namespace',
    'kube-system',
    '--values',
    '-',
    '--wait=false',
  ])
  expect(parse(recorded('stdin'))).toEqual(parse(values))
  expect(recorded('answer')).toBe('HELLO')
  expect(recorded('modes')).toBe('600\n700\n')
  expect(recorded('env')).not.toMatch(/^HELM_(KUBECONTEXT|NAMESPACE)=/m)
  const kubeconfig = /^KUBECONFIG=(.*)$/m.exec(recorded('env'))?.[1] ?? ''
  expect(existsSync(kubeconfig)).toBe(false)
  expect(recorded('argv')).not.toContain('s3cr3t')
})

test('installs from a file with any name, but only the one that was planned', async () => {
  await using api = await shouting()
  const path = join(folder, "it's $(touch pwned); cilium.tgz")
  writeFileSync(path, 'planned')
  const planned = sha256('planned')
  const { world: other } = world(api.port)
  const inventory = { ...other.inventory, cilium: { ...other.inventory.cilium, chart: { path, sha256: planned } } }
  const install = () =>
    installerOf({ ...other, inventory }, 'helm').apply(
      { version: '1.17.6', values, chart: { sha256: planned } },
      task(),
    )
  await install()
  expect(argv().slice(0, 4)).toEqual(['upgrade', '--install', 'cilium', path])
  expect(argv()).not.toContain('--repo')
  expect(existsSync(join(folder, 'pwned'))).toBe(false)
  writeFileSync(path, 'another')
  await expect(install()).rejects.toThrow('is not the chart that was planned')
})

test('uninstalls', async () => {
  await using api = await shouting()
  await installerOf(world(api.port).world, 'helm').remove(task())
  expect(argv()).toEqual(['uninstall', 'cilium', '--namespace', 'kube-system', '--ignore-not-found', '--wait=false'])
})

test('an error has helm’s message and command', async () => {
  await using api = await shouting()
  writeFileSync(join(folder, 'fail'), 'Error: UPGRADE FAILED: no space left')
  await expect(
    installerOf(world(api.port).world, 'helm').apply({ version: '1.17.6', values, chart: repo }, task()),
  ).rejects.toMatchObject({
    message: 'helm exited with 1: Error: UPGRADE FAILED: no space left',
    context: { command: expect.stringMatching(/^helm upgrade --install cilium cilium --repo/) },
  })
})

test('gets the secrets that the plan has only marks of, and does not quote them in errors', async () => {
  await using api = await shouting()
  writeFileSync(join(folder, 'fail'), 'Error: hunter2 is not valid')
  const planned = stringify({ azure: { clientSecret: '*** (yours)' } })
  await expect(
    installerOf(world(api.port).world, 'helm').apply({ version: '1.17.6', values: planned, chart: repo }, task()),
  ).rejects.toThrow('helm exited with 1: Error: *** is not valid')
  expect(parse(recorded('stdin'))).toEqual({ azure: { clientSecret } })
})

test('ends a helm that hangs when the task is aborted', async () => {
  await using api = await shouting()
  writeFileSync(join(folder, 'slow'), '')
  const giveUp = new AbortController()
  const installing = installerOf(world(api.port).world, 'helm').apply(
    { version: '1.17.6', values, chart: repo },
    task(giveUp.signal),
  )
  await expect.poll(() => existsSync(join(folder, 'answer'))).toBe(true)
  giveUp.abort(new Error('given up'))
  await expect(installing).rejects.toThrow('given up')
})

test('first deletes the pending record of a killed helm, with which helm would refuse to install', async () => {
  await using api = await shouting()
  const pending = { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'sh.helm.release.v1.cilium.v1' } }
  const { world: some, deleted } = world(api.port, [pending])
  await installerOf(some, 'helm').apply({ version: '1.17.6', values, chart: repo }, task())
  expect(deleted).toEqual(['sh.helm.release.v1.cilium.v1'])
})

test("installs the run's copy when the repository no longer gives the chart", async () => {
  await using api = await shouting()
  const lostChart = async () => ({ path: '/run/copy.tgz', content: Buffer.from('kept') })
  const installer = installerOf({ ...world(api.port).world, lostChart }, 'helm')
  await installer.apply({ version: '1.17.6', values, chart: repo }, task())
  expect(argv().slice(0, 5)).toEqual(['upgrade', '--install', 'cilium', '/run/copy.tgz', '--namespace'])
})

describe('a HelmChart object', () => {
  const content = (text: string) => Buffer.from(text).toString('base64')
  const fromRepo = { chart: 'cilium', ...repo, version: '1.17.6' }

  function having(source: object, more: Partial<World> = {}) {
    const spec: Record<string, unknown> = { ...source, valuesContent: '' }
    const kube: Partial<KubeApi> = {
      get: async ({ kind }) => (kind === 'HelmChart' ? ({ metadata: { name: 'cilium' }, spec } as never) : null),
      list: async () => [],
      async patch(_kind, _name, _namespace, patch) {
        for (const [key, value] of Object.entries(Object(patch).spec))
          if (value === null) delete spec[key]
          else spec[key] = value
        return {} as never
      },
    }
    const chart = { path: join(folder, 'gone.tgz'), sha256: sha256('planned') }
    const inventory = { ...someInventory, cilium: { ...someInventory.cilium, chart } }
    const some = { inventory, kube, backups: memoryBackups(), ...more } as World
    const sourceNow = () => ['chart', 'repo', 'version', 'chartContent'].filter((key) => key in spec)
    return { spec, sourceNow, installer: installerOf(some, 'helm-chart-object') }
  }

  test('that holds the planned chart needs no file, and one that holds another does', async () => {
    const release = { version: '1.17.6', values: 'a: 1\n', chart: { sha256: sha256('planned') } }
    const { spec, installer } = having({ chartContent: content('planned') })
    await installer.apply(release, task())
    expect(spec).toMatchObject({ chartContent: content('planned'), valuesContent: 'a: 1\n' })
    await expect(having({ chartContent: content('another') }).installer.apply(release, task())).rejects.toMatchObject({
      message: expect.stringContaining('gone.tgz cannot be read'),
      context: { next: expect.stringContaining('helm pull') },
    })
  })

  test.each(['apply', 'setValues'] as const)("gets the run's copy while the repository is gone: %s", async (how) => {
    let isGone = true
    const lostChart = async () => (isGone ? { path: '', content: Buffer.from('kept') } : null)
    const { spec, sourceNow, installer } = having(fromRepo, { lostChart })
    const release = { version: '1.17.6', values: 'a: 1\n', chart: repo }
    const note = vi.fn()
    await installer[how](release, { ...task(), note })
    expect([sourceNow(), spec.chartContent]).toEqual([['chartContent'], content('kept')])
    expect(note).toHaveBeenCalledWith('to do chart', expect.stringContaining('did not deliver the chart'))
    isGone = false
    await installer.apply(release, task())
    expect(sourceNow()).toEqual(['chart', 'repo', 'version'])
  })
})
