import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { expect, onTestFinished, test } from 'vitest'
import type { Command } from '../../../src/access/ssh/node.ts'
import { imagesPresent } from '../../../src/cluster/pods/images-present.ts'
import { loginsFor } from '../../../src/cluster/pods/pull-logins.ts'

const base64 = (text: string) => Buffer.from(text).toString('base64')
const secret = (key: string, config: object) => ({ data: { [key]: base64(JSON.stringify(config)) } })
const secrets: Record<string, object> = {
  expired: secret('.dockerconfigjson', { auths: { 'https://reg.home/v1/': { auth: base64('me:old') } } }),
  good: secret('.dockercfg', { 'reg.home': { username: 'me', password: 'right' } }),
  broken: { data: { '.dockerconfigjson': base64('{') } },
}

/** On a node whose registry reg.home takes one login, and whose other registries refuse any. */
async function pull(names: string[], missing: string[]) {
  const bin = mkdtempSync(`${tmpdir()}/pull-`)
  onTestFinished(() => rmSync(bin, { recursive: true }))
  const k3s = `#!/bin/sh\ncase $4 in reg.home/*) [ "$CRICTL_AUTH" = ${base64('me:right')} ] ;; *) [ -z "$CRICTL_AUTH" ] ;; esac\n`
  writeFileSync(`${bin}/k3s`, k3s, { mode: 0o755 })
  const said: string[] = []
  async function run({ argv: [program, ...args], stdin = '' }: Command) {
    said.push(args.join(' '))
    const ended = { kind: 'exited', stdout: '', stderr: '', durationMs: 0 }
    try {
      execFileSync(program, args, { input: stdin, env: { PATH: `${bin}:${process.env.PATH}` } })
      return { ...ended, code: 0 }
    } catch {
      return { ...ended, code: 1, stderr: 'unauthorized' }
    }
  }
  const world = {
    nodes: { get: (name: string) => ({ name, run }) },
    kube: { get: async (_kind: unknown, name: string) => secrets[name] ?? null },
    inventory: { cilium: { values: {}, wanted: { values: { imagePullSecrets: names.map((name) => ({ name })) } } } },
  }
  const task = { say: (line: string) => said.push(line), remainingMs: () => 1000 }
  await imagesPresent.apply(world as never, 's1', { missing }, task as never)
  return said.join('\n')
}

test('a pull tries the logins of its registry, and shows none', async () => {
  const said = await pull(['absent', 'broken', 'expired', 'good'], ['reg.home/cilium:v1', 'quay.io/cilium/envoy:v1'])
  expect(said).toContain('kube-system/absent does not exist')
  expect(said).toContain('kube-system/broken has no login')
  expect(said).not.toMatch(new RegExp(`right|${base64('me:right')}`))
})

test('a pull fails when no login is taken', async () => {
  await expect(pull(['expired'], ['reg.home/cilium:v1'])).rejects.toThrow('unauthorized')
})

test.each([
  ['reg.home', true],
  ['*.home', true],
  ['reg.home/team', true],
  ['reg.home/other', false],
  ['reg.home:5000', false],
  ['reg.hom', false],
  ['*', false],
  ['re(.home', false],
])('a login for %s fits reg.home/team/cilium: %s', (registry, fits) => {
  expect(loginsFor([{ registry, auth: '' }], 'reg.home/team/cilium:v1')).toHaveLength(Number(fits))
})
