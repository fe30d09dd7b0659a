import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { z } from 'zod'
import { effectiveFlags, type FlagSources } from '../../../src/cluster/k3s/effective-flags.ts'
import { supported, useOf } from '../../../src/cluster/k3s/known-flags.ts'

const unit = '/etc/systemd/system/k3s.service'
const config = '/etc/rancher/k3s/config.yaml'
const dropIn = `${config}.d/90-x.yaml`
const flags = (sources: Partial<Omit<FlagSources, 'args'>> & { words?: string[] }) =>
  effectiveFlags({
    role: 'server',
    files: [],
    env: [],
    ...sources,
    args: (sources.words ?? []).map((text) => ({ text, from: unit })),
  }).flags

test("a server without settings has K3s' defaults", () => {
  expect(flags({})).toMatchObject({
    'flannel-backend': { value: 'vxlan', from: 'default' },
    'disable-network-policy': { value: 'false', from: 'default' },
    'cluster-cidr': { value: '10.42.0.0/16', from: 'default' },
  })
  expect(flags({})['datastore-endpoint']).toBeUndefined()
})

test("the API server's own range of NodePorts wins over K3s' flag", () => {
  const text = 'kube-apiserver-arg: [v=2, service-node-port-range=1-65535]\nservice-node-port-range: 20000-32767'
  expect(flags({ files: [{ path: config, text }] })['service-node-port-range']).toEqual({
    value: '1-65535',
    from: config,
  })
  const words = ['--kube-apiserver-arg', '--service-node-port-range=80-32767']
  expect(flags({ words })['service-node-port-range']).toEqual({ value: '80-32767', from: unit })
})

test('an agent has server-only flags only when a file sets them', () => {
  expect(flags({ role: 'agent' })['flannel-backend']).toBeUndefined()
  expect(flags({ role: 'agent', files: [{ path: config, text: 'flannel-backend: none' }] })['flannel-backend']).toEqual(
    {
      value: 'none',
      from: config,
    },
  )
})

test('arguments win over drop-ins, drop-ins over config.yaml, config.yaml over the environment', () => {
  const env = [{ name: 'K3S_URL', value: 'env', from: `${unit}.env` }]
  const one = { path: config, text: 'server: one' }
  const two = { path: dropIn, text: 'server: two' }
  expect(flags({ env }).server).toEqual({ value: 'env', from: `${unit}.env` })
  expect(flags({ env, files: [one] }).server).toEqual({ value: 'one', from: config })
  expect(flags({ env, files: [one, two] }).server).toEqual({ value: 'two', from: dropIn })
  expect(flags({ env, files: [one, two], words: ['--server', 'cli'] }).server).toEqual({ value: 'cli', from: unit })
})

describe('forms of arguments', () => {
  test.each([
    [['--flannel-backend=none'], 'flannel-backend', 'none'],
    [['--flannel-backend', 'none'], 'flannel-backend', 'none'],
    [['-flannel-backend=none'], 'flannel-backend', 'none'],
    [['--flannel-backend=vxlan', '--flannel-backend=none'], 'flannel-backend', 'none'],
    [['--disable-network-policy'], 'disable-network-policy', 'true'],
    [['--disable-network-policy', '--disable', 'traefik'], 'disable-network-policy', 'true'],
    [['--disable-network-policy=false'], 'disable-network-policy', 'false'],
    [['--disable-network-policy=1'], 'disable-network-policy', 'true'],
    [['-d', '/data'], 'data-dir', '/data'],
    [['--node-ip', '10.0.0.1', '--node-ip=fd00::1'], 'node-ip', '10.0.0.1,fd00::1'],
    [['--kubelet-arg', 'x', '--cluster-cidr=10.1.0.0/16'], 'cluster-cidr', '10.1.0.0/16'],
  ])('%j', (words, key, value) => expect(flags({ words })[key]).toEqual({ value, from: unit }))
})

describe('forms of files', () => {
  test.each([
    ['flannel-backend: "none"', 'flannel-backend', 'none'],
    ['disable-network-policy: true', 'disable-network-policy', 'true'],
    ['disable-network-policy: "false"', 'disable-network-policy', 'false'],
    ['node-ip: [10.0.0.1, fd00::1]', 'node-ip', '10.0.0.1,fd00::1'],
    ['https-listen-port: 7443', 'https-listen-port', '7443'],
    ['flannel-backend: vxlan\nflannel-backend: none', 'flannel-backend', 'none'],
    ['{"flannel-backend": "none"}', 'flannel-backend', 'none'],
  ])('%j', (text, key, value) =>
    expect(flags({ files: [{ path: config, text }] })[key]).toEqual({ value, from: config }),
  )

  test('a later file replaces a list, and `+` adds to it', () => {
    const first = { path: config, text: 'cluster-dns: 10.43.0.10' }
    expect(flags({ files: [first, { path: dropIn, text: 'cluster-dns: 10.43.0.11' }] })['cluster-dns']?.value).toBe(
      '10.43.0.11',
    )
    expect(flags({ files: [first, { path: dropIn, text: 'cluster-dns+: 10.43.0.11' }] })['cluster-dns']?.value).toBe(
      '10.43.0.10,10.43.0.11',
    )
  })

  test('a file with comments only sets nothing; a file without keys is refused, and named', () => {
    expect(flags({ files: [{ path: config, text: '# nothing\n' }] }).server).toBeUndefined()
    expect(() => flags({ files: [{ path: config, text: 'a: [b' }] })).toThrow(`${config} is not YAML`)
    expect(() => flags({ files: [{ path: config, text: '- a' }] })).toThrow(
      `${config}: expected keys with values, got a list`,
    )
    expect(() => flags({ files: [{ path: config, text: 'a: &b c\nd: *b' }] })).toThrow(`${config}: *b is an alias`)
  })
})

const recorded = z.object({
  role: z.enum(['server', 'agent']),
  args: z.array(z.string()),
  files: z.record(z.string(), z.string()),
  env: z.record(z.string(), z.string()),
  /** What K3s made of it. Flags that nothing sets are absent. */
  flags: z.record(z.string(), z.string()).optional(),
  /** Why K3s did not start. */
  refused: z.string().optional(),
})

/** Random arguments, files and variables, and what the parser of K3s 1.34.4 made of them, recorded on 19 December 2026. */
test('300 configurations are read as K3s reads them, or refused with the place', () => {
  const lines = readFileSync(new URL('../../fixtures/k3s-1.34-flags.jsonl', import.meta.url), 'utf8')
    .trimEnd()
    .split('\n')
  expect(lines.length).toBe(300)
  for (const line of lines) {
    const { role, args, files, env, flags: known, refused = '' } = recorded.parse(JSON.parse(line))
    const read = () =>
      effectiveFlags({
        role,
        args: args.map((text) => ({ text, from: unit })),
        files: Object.entries(files).flatMap(([path, text]) => (/\.ya?ml$/i.test(path) ? [{ path, text }] : [])),
        env: Object.entries(env).map(([name, value]) => ({ name, value, from: `${unit}.env` })),
      })
    if (refused.startsWith('invalid boolean'))
      expect(read, line).toThrow(/^(config\.yaml|\/etc\/systemd).*: [a-z-]+ must be true or false/)
    if (known === undefined) continue
    const { flags: found, others } = read()
    for (const [name, flag] of Object.entries(supported)) {
      const value = found[name]?.from === 'default' ? undefined : found[name]?.value
      // For K3s, these are the same as no value.
      const isNone = known[name] === '' && (flag.default === null || name === 'data-dir')
      expect(value, `${name} of ${line}`).toBe(isNone ? undefined : known[name])
    }
    const doubtful = Object.keys(known).filter((name) => known[name] !== 'false' && useOf(name) === 'unsupported')
    expect(others.map(({ name }) => name).sort(), line).toEqual(doubtful.sort())
  }
})

test("the helm Job's image comes from the helm controller's argument, or else from its own flag", () => {
  const imageOf = (...words: string[]) => flags({ words })['helm-job-image']?.value
  expect(imageOf('--helm-controller-arg=threads=2')).toBeUndefined()
  expect(imageOf('--helm-job-image', 'a:1')).toBe('a:1')
  expect(imageOf('--helm-controller-arg=default-job-image=b:2', '--helm-job-image', 'a:1')).toBe('b:2')
})
