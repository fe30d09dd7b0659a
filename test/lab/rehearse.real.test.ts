/** A whole rehearsal, from the facts that were saved of a real cluster. The copy's own logs and kubectl judge it. */
import { cpSync, mkdtempDisposableSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { run } from '../../src/base/program.ts'
import { application } from '../../src/lab/application.ts'
import { find } from '../../src/lab/lab.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { everyNodeReady } from './support/nodes-ready.ts'
import { traces } from './support/traces.ts'

const name = 'real-rehearse'
afterAll(() => takeDown(name))

test('the copy is moved, and ends on flannel', async () => {
  await takeDown(name)
  using folder = mkdtempDisposableSync(join(tmpdir(), 'rehearse-'))
  cpSync(join(import.meta.dirname, '../../examples/home'), folder.path, { recursive: true })
  const { REAL_K3S, REAL_IMAGES, REAL_CHART } = process.env
  const builds = ['--k3s', REAL_K3S, ...(REAL_IMAGES ? ['--images', REAL_IMAGES, '--chart', REAL_CHART] : [])]
  const options = ['-i', 'inventory.yaml', '--facts', 'facts.json', '--name', name, '--keep', ...builds]
  const { code, stdout, stderr } = await run([process.execPath, application().commandLine, 'rehearse', ...options], {
    cwd: folder.path,
  })
  console.log(stdout)
  expect(code, stderr).toBe(0)

  const { stages, findings } = JSON.parse(readFileSync(/^Saved in (.*)$/m.exec(stdout)[1], 'utf8'))
  expect(stages.map((stage) => stage.name)).toEqual([
    'copy the cluster',
    'plan',
    expect.stringMatching(/^run, killed in step /),
    'resume',
    'verify',
    'power cut',
    'verify after the power cut',
    'rollback',
    'verify the rollback',
  ])
  expect(JSON.stringify(findings)).not.toMatch(/not seen to work before|no record shows/)

  const lab = find(name)
  await everyNodeReady(lab, 's1')
  for (const node of lab.nodes) {
    // Cilium has run since the last boot.
    expect(await onNode(lab, node.name, "journalctl -b -u 'k3s*' | grep -c kube-system/cilium-")).toMatch(/^[1-9]/)
    expect(await onNode(lab, node.name, 'ip -o link show flannel.1')).toContain('flannel.1')
    expect(await traces(lab, node.name), node.name).toBe('')
  }
  const pods = await onNode(lab, 's1', 'k3s kubectl get pods -A --no-headers')
  expect(pods.split('\n').filter((line) => line !== '' && !/ (Running|Completed) /.test(line))).toEqual([])
})
