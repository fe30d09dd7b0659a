import { describe, expect, test } from 'vitest'
import type { KubeApi } from '../../src/access/kube/api.ts'
import { KubeUnreachableError } from '../../src/access/kube/errors.ts'
import { HostKeyError } from '../../src/access/ssh/errors.ts'
import type { Command, Node, Nodes } from '../../src/access/ssh/node.ts'
import { InputError } from '../../src/base/errors.ts'
import { linkKinds } from '../../src/cluster/host/network.ts'
import { nodeFamilies } from '../../src/collect/families.ts'
import { factsReader } from '../../src/collect/reader.ts'
import { factsSchema } from '../../src/collect/schema.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { clusterFamilies } from '../../src/model/facts/facts.ts'
import { type Frame, framed } from './sections.ts'

/** As text, so that they can be added up. */
const frame = (...one: Frame) => `${JSON.stringify(one)}\n`

/** A node's answer to each part of the script, with only what the parsers need. */
const show = 'MainPID=1\nExecStart={ path=/k3s ; argv[]=/k3s agent ; ignore_errors=no ; }\n'
const said: Readonly<Record<string, string>> = {
  'host.hostname':
    frame('host.hostname', 'h') +
    frame('host.kernel', '6') +
    frame('host.boot', 'b') +
    frame('host.disks', '') +
    frame('host.addresses', '[]') +
    frame('host.commands', '') +
    frame('host.services', ''),
  'unit.name': frame('unit.name', 'k3s-agent.service') + frame('unit.show', show),
  'k3s.unit':
    frame('k3s.unit', 'k3s-agent.service') +
    frame('k3s.show', show) +
    frame('k3s.files', '') +
    frame('k3s.config', '/c') +
    frame('k3s.version', 'k3s version v1.34.4+k3s1 (x)'),
  'etcd.role': frame('etcd.role', 'agent'),
  'netfilter.version': '',
  'network.links':
    frame('network.links', '[]') +
    frame('network.kinds', '[]\n'.repeat(linkKinds.length)) +
    frame('network.vlans', '') +
    frame('network.routes', '') +
    frame('network.rules', ''),
  'cni.list': frame('cni.list', '') + frame('cni.digests', '') + frame('cni.texts', ''),
  'sandboxes.list': frame('sandboxes.list', '', 1),
  'images.list': frame('images.list', '', 1),
  'kernel.arch': frame('kernel.arch', 'x86_64') + frame('kernel.mounts', '') + frame('kernel.sysctls', ''),
  'upkeep.units': frame('upkeep.units', '', 3),
  'guards.runs': frame('guards.runs', ''),
}

interface Asked {
  node: string
  sections: string[]
}

function setUp(over: { fail?: readonly string[]; refuse?: Error; nowMs?: () => number } = {}) {
  const asked: Asked[] = []
  let kubeReads = 0
  let probes = 0
  const node = (name: string): Node => ({
    name,
    async run(command: Command) {
      const sections = Object.keys(said).filter((one) => String(command.stdin).includes(`emit ${one} `))
      asked.push({ node: name, sections })
      expect(command.mode).toBe('read')
      expect(command.argv).toEqual(['sh', '-s', '--'])
      if (over.refuse) throw over.refuse
      if (over.fail?.includes(name))
        return { kind: 'unknown', reason: 'connection lost', stdout: '', stderr: '', durationMs: 1 }
      const clock = frame('begin', '1763708912000000000')
      const frames = `${clock}${sections.map((one) => said[one]).join('')}${clock.replace('begin', 'end')}`
      const stdout = framed(
        frames
          .trimEnd()
          .split('\n')
          .map((one) => JSON.parse(one)),
      )
      return { kind: 'exited', code: 0, stdout, stderr: '', durationMs: 1 }
    },
    connect: () => Promise.reject(new Error('no')),
    reconnect: () => Promise.resolve(),
  })
  const nodes: Nodes = { names: ['n1', 'n2'], get: node, close: async () => undefined }
  const kube = {
    raw: async () => {
      kubeReads++
      throw new KubeUnreachableError('down')
    },
    get: () => Promise.reject(new KubeUnreachableError('down')),
    list: () => Promise.reject(new KubeUnreachableError('down')),
  } as unknown as KubeApi
  const inventory = {
    cluster: { name: 'home' },
    nodes: [
      { name: 'n1', role: 'agent', address: '10.0.0.1', ssh: {} },
      { name: 'n2', role: 'agent', address: '10.0.0.2', ssh: {} },
    ] as const,
    probes: { externalTargets: [] },
    accept: [],
    cilium: {},
  }
  const reader = factsReader({
    inventory,
    nodes,
    kube,
    reachability: async () => {
      probes++
      return []
    },
    paths: async () => [],
    entrances: async () => [],
    doors: async () => [],
    ways: async () => [],
    datagrams: async () => [],
    exits: async () => [],
    probed: async () => null,
    writes: async () => [],
    clock: { nowMs: over.nowMs ?? (() => 1_763_708_911_000), sleep: () => Promise.resolve() },
  })
  return { reader, asked, counts: () => ({ kubeReads, probes }) }
}

const all = [...nodeFamilies, ...clusterFamilies]

describe('the first read', () => {
  test('has all families, but reachability only when it is asked for', async () => {
    const { reader, asked, counts } = setUp()
    const facts = await reader.read(['k3s'], ['n1'], null)
    expect(factsSchema.parse(facts)).toMatchObject({
      cluster: 'home',
      reachability: null,
      kube: { reachable: false, error: 'down' },
    })
    expect(reader.problem(facts, ['sandboxes', 'kube'])).toBe('the Kubernetes API does not answer: down')
    expect(reader.problem(facts, ['sandboxes'])).toBeNull()
    expect(asked.map((one) => one.node)).toEqual(['n1', 'n2'])
    expect(asked[0]?.sections).toEqual(Object.keys(said))
    expect(facts.nodes.n2).toMatchObject({ name: 'n2', address: '10.0.0.2', unit: { role: 'agent' } })
    expect(counts()).toEqual({ kubeReads: 1, probes: 0 })
    expect((await reader.read(all, 'all', null)).reachability).toEqual([])
  })

  test('dates what the API said by when it was asked, however long the nodes take', async () => {
    let nowMs = 0
    const { reader } = setUp({ nowMs: () => (nowMs += 20_000) })
    const facts = await reader.read([], 'all', null)
    expect(facts.kube.askedMs).toBe(20_000)
    expect((await reader.read(['unit'], 'all', facts)).kube.askedMs).toBe(20_000)
  })

  test.each([
    // The node's clock always shows 1763708912000. The numbers are this machine's clock before and after, and the offset.
    ['ahead', 1_763_708_910_000, 1_763_708_910_300, 1_700],
    ['behind', 1_763_708_915_000, 1_763_708_915_300, -3_000],
    ['perhaps right, with a slow answer', 1_763_708_911_000, 1_763_708_913_000, 0],
  ])('finds the offset of a clock that is %s', async (_, sentMs, answeredMs, offset) => {
    const times = [sentMs, sentMs, sentMs, answeredMs]
    const { reader } = setUp({ nowMs: () => times.shift() ?? answeredMs })
    const facts = await reader.read([], 'all', null)
    expect(facts.nodes.n1?.host.clockOffsetMs).toBe(offset)
  })
})

describe('a later read', () => {
  test('replaces only the given families of the given nodes, with one command each', async () => {
    const { reader, asked, counts } = setUp()
    const first = await reader.read(all, 'all', null)
    const marked: Facts = structuredClone(first)
    for (const node of Object.values(marked.nodes)) node.images = ['kept']
    asked.length = 0
    const facts = await reader.read(['etcd', 'sandboxes'], ['n2', 'cluster'], marked)
    expect(asked).toEqual([{ node: 'n2', sections: ['etcd.role', 'sandboxes.list'] }])
    expect(facts.nodes.n2?.images).toEqual(['kept'])
    expect(facts.nodes.n1).toBe(marked.nodes.n1)
    expect(facts.kube).toBe(marked.kube)
    expect(counts()).toEqual({ kubeReads: 1, probes: 1 })
    // The previous facts are not changed.
    expect(marked.nodes.n2?.images).toEqual(['kept'])
  })

  test("finds the offset of the node's clock again, whatever is read", async () => {
    let nowMs = 1_763_708_912_000
    const { reader } = setUp({ nowMs: () => nowMs })
    const first = await reader.read([], 'all', null)
    nowMs += 60_000
    const facts = await reader.read(['etcd'], ['n2'], first)
    expect(Object.values(facts.nodes).map(({ host }) => host.clockOffsetMs)).toEqual([0, -60_000])
  })

  test('of the cluster only does not ask the nodes', async () => {
    const { reader, asked, counts } = setUp()
    const first = await reader.read([], 'all', null)
    asked.length = 0
    await reader.read(['kube'], ['cluster'], first)
    expect(asked).toEqual([])
    expect(counts().kubeReads).toBe(2)
  })
})

test('the error names every node that failed', async () => {
  await expect(setUp({ fail: ['n1'] }).reader.read(all, 'all', null)).rejects.toThrow(
    /n1: it is not known whether this command finished/,
  )
  await expect(setUp({ fail: ['n1', 'n2'] }).reader.read(all, 'all', null)).rejects.toThrow(/n1: [\s\S]*\nn2: /)
})

test('an error that is the same for all nodes is reported once, unchanged', async () => {
  const refuse = new InputError('a password is needed, and there is no terminal')
  const failure = await setUp({ refuse })
    .reader.read(all, 'all', null)
    .catch((error: unknown) => error)
  expect(failure).toBe(refuse)
})

describe('in a run that can go on without some nodes', () => {
  test('facts name a node that does not answer, and reading only that node is an error', async () => {
    const fail = ['n2']
    const { reader, asked } = setUp({ fail })
    const facts = await reader.read(all, 'answering', null)
    expect(Object.keys(facts.nodes)).toEqual(['n1'])
    expect(factsSchema.parse(facts).silent).toEqual({
      n2: expect.stringMatching(/^n2: it is not known whether this command finished/),
    })
    asked.length = 0
    await reader.read(['kube'], 'all', facts)
    await reader.read(['unit'], ['n1'], facts)
    expect(asked.map(({ node }) => node)).toEqual(['n1'])
    await expect(reader.read(['unit'], ['n2'], facts)).rejects.toThrow(/n2: it is not known/)
    await expect(reader.read(['unit'], 'all', facts)).rejects.toThrow(/n2: it is not known/)
    fail.length = 0
    const later = await reader.read(['unit'], 'answering', facts)
    expect(Object.keys(later.nodes)).toEqual(['n1', 'n2'])
    expect(later.silent).toBeUndefined()
  })

  test('a node that does not answer any more loses its old facts', async () => {
    const fail: string[] = []
    const { reader } = setUp({ fail })
    const before = await reader.read(all, 'answering', null)
    fail.push('n1')
    const facts = await reader.read(['unit'], 'answering', before)
    expect(Object.keys(facts.nodes)).toEqual(['n2'])
    expect(Object.keys(facts.silent ?? {})).toEqual(['n1'])
  })

  test('a wrong host key is still an error', async () => {
    const { reader } = setUp({ refuse: new HostKeyError('n1: the host key is not the one that is known') })
    await expect(reader.read(all, 'answering', null)).rejects.toThrow('host key')
  })
})
