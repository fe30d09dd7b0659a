import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { run } from '../../../src/base/program.ts'
import { askJobImages, jobImageKnown } from '../../../src/changes/release/job-image.ts'

const [older, newer] = ['v0.9.8-build20250709', 'v0.13.3-build20260727'].map((tag) => `rancher/klipper-helm:${tag}`)
const cilium = { install: 'helm-chart-object' }

/** This machine is the server. Its K3s is `sleep` with this text among its bytes. */
async function asked(running: string, flags = {}, unpacked?: string) {
  const folder = mkdtempSync(join(tmpdir(), 'job-image-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  copyFileSync('/bin/sleep', join(folder, 'sleep'))
  appendFileSync(join(folder, 'sleep'), running)
  mkdirSync(join(folder, 'data/current/bin'), { recursive: true })
  if (unpacked) writeFileSync(join(folder, 'data/current/bin/k3s'), unpacked)
  const k3s = spawn(join(folder, 'sleep'), ['infinity'])
  onTestFinished(() => void k3s.kill())
  await once(k3s, 'spawn')
  const node = { run: async ({ argv, stdin }) => ({ kind: 'exited', ...(await run(argv, { stdin })) }) }
  const s1 = {
    name: 's1',
    unit: { role: 'server', mainPid: k3s.pid },
    k3s: { flags: { 'data-dir': { value: folder }, ...flags } },
  }
  return await askJobImages({ get: () => node }, { nodes: { s1, a1: { name: 'a1', unit: { role: 'agent' } } } }, cilium)
}

test('the running K3s tells the image, or else the unpacked one', async () => {
  expect(await asked(`\0Image=${older}next\xff${older}`, {}, newer)).toEqual({ s1: `docker.io/${older}` })
  expect(await asked('', {}, newer)).toEqual({ s1: `docker.io/${newer}` })
})

test("K3s' flags name another registry, or another image", async () => {
  const registry = { 'system-default-registry': { value: 'mirror.example:5000' } }
  expect(await asked(older, registry)).toEqual({ s1: `mirror.example:5000/${older}` })
  expect(await asked(older, { ...registry, 'helm-job-image': { value: 'team/helm:1' } })).toEqual({
    s1: 'docker.io/team/helm:1',
  })
})

test.each([
  ['no image', '', {}],
  ['two images', `${older} ${newer}`, {}],
  ['a flag that is no image', older, { 'helm-job-image': { value: 'a b' } }],
])('with %s, the plan says that it is not known', async (_what, running, flags) => {
  const jobImages = await asked(running, flags)
  expect(jobImageKnown({ jobImages }, cilium)).toMatchObject([{ level: 'unknown', atWorst: 'warns' }])
})
