import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { mustRun } from '../../src/base/program.ts'
import { contentsOf } from '../../src/lab/archives.ts'

const dir = mkdtempSync(join(tmpdir(), 'lab-archives-'))
afterAll(() => rmSync(dir, { recursive: true }))

async function archive(name: string, file: string, content: unknown): Promise<string> {
  writeFileSync(join(dir, file), JSON.stringify(content))
  await mustRun(['tar', '--create', '--auto-compress', '--file', name, file], { cwd: dir })
  return join(dir, name)
}

test("images are found in Docker's and OCI's archives, packed or not", async () => {
  const annotations = { 'io.containerd.image.name': 'quay.io/cilium/cilium:v1.19.4' }
  const archives = [
    await archive('docker.tar.gz', 'manifest.json', [{ RepoTags: ['rancher/klipper-lb:v0.4.17'] }, { RepoTags: null }]),
    await archive('oci.tar', './index.json', { manifests: [{ digest: 'sha256:a', annotations }] }),
  ]
  expect(await contentsOf(archives, () => {})).toEqual({
    names: ['rancher/klipper-lb:v0.4.17', 'quay.io/cilium/cilium:v1.19.4'],
    digests: ['sha256:a'],
  })
})

test('another archive is refused by its name', async () => {
  const chart = await archive('chart.tgz', 'Chart.yaml', {})
  await expect(contentsOf([chart], () => {})).rejects.toThrow(`${chart} is not an archive of images`)
})
