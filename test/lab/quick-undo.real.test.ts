/** A stage whose values break its first node is undone without a wait. On a server and an agent. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { applyAndWait } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { yamlText } from '../../src/base/yaml-text.ts'
import { daemonSet, namespace, server, service } from '../../src/lab/scenarios/manifests.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { editInventory } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { busybox as image } from './support/own-images.ts'

const name = 'real-undo'
// kube-proxy would serve the Services for which Cilium's map has no room.
const plain = {
  kubeProxyReplacement: true,
  envoy: { enabled: false },
  hubble: { enabled: false },
  l7Proxy: false,
  operator: { replicas: 1 },
}

let operator: Operator

const write = (values: object) =>
  writeFileSync(join(operator.home, 'cilium-values.yaml'), yamlText({ ...plain, ...values }))

beforeAll(async () => {
  const twin = { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace('shop')] }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage', 'servicelb'] as const
  const lab = await freshLab({ name, servers: 1, agents: 1, disabled, twin, say: console.log })
  const web = { namespace: 'shop', name: 'web' }
  await applyAndWait(lab, [
    daemonSet(web, [server('web', { image, command: ['httpd', '-f', '-p', '8080'] })]),
    service(web, [{ port: 80, targetPort: 8080 }]),
  ])
  operator = await operatorOf(lab)
  await operator.init({ podCidr: 'keep', valuesFile: './cilium-values.yaml' })
  editInventory(operator, (inventory) => inventory.delete('flows'))
  write({})
  console.log((await operator.must('run', '--yes')).match(/^.*waiting until .*$/gm)?.join('\n'))
})
afterAll(() => takeDown(name))

test.each([
  ['bpf.lbMapMax', { bpf: { lbMapMax: 4 } }],
  ['daemon.runPath', { daemon: { runPath: '/var/run/cilium2' } }],
])('with a bad %s, the undo begins within 20 s of the first failed check', async (key, values) => {
  write(values)
  const said = await operator.ends(exitCodes.blocked, ['run', '--yes'])
  console.log(said.slice(said.indexOf('-served-1')))
  const journal = readFileSync(join(operator.newestRun(), 'journal.jsonl'), 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  const [stopped, undo] = ['stopped', 'rollback-started'].map((kind) => journal.find((one) => one.kind === kind))
  const tookMs = Date.parse(undo.time) - Date.parse(stopped.firstFailed)
  console.log(`${key}: the undo began ${tookMs} ms after the first failed check`)

  const error = said.slice(said.lastIndexOf('error: ')).replaceAll(/\s+/g, ' ')
  expect(error).toMatch(/^error: the values of the stage \S+ have failed on a1/)
  expect(error).toContain(key)
  expect(error).not.toMatch(/ipBlock|accept/)
  expect(error).toContain('Only a1 got these values. It has the former ones again, and the traffic works')
  expect(tookMs).toBeLessThanOrEqual(20_000)
})
