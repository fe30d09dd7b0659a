/** The files of `migrate watch`, used as docs/watch.md says: its pods on a server and an agent, node_exporter, and Prometheus. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { components } from '../../src/lab/components.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { leaderOf } from '../../src/lab/node.ts'
import { namespace } from '../../src/lab/scenarios/manifests.ts'
import { monitoringPrograms } from '../setup/tools.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { mustMigrate } from './support/migrate.ts'

const name = 'real-watch'
const polling = { interval: 3_000, timeout: 240_000 }
const ending = new AbortController()
const running: Promise<unknown>[] = []
let lab: Lab

const instanceOf = (node: string) => `${lab.nodes.find((one) => one.name === node).address}:9100`

beforeAll(async () => {
  const twin = { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
  lab = await freshLab({ name, servers: 1, agents: 1, disabled: components, twin })
  const folder = join(lab.stateDir, 'monitoring')
  await mustMigrate(lab, 'watch', folder)
  await lab.exec('s1', ['k3s', 'kubectl', 'apply', '-f', '-'], { stdin: readFileSync(join(folder, 'watch.yaml')) })

  const [prometheus, exporter] = await monitoringPrograms()
  const start = (...argv: [string, ...string[]]) => running.push(lab.run(argv, { signal: ending.signal }))
  for (const node of lab.nodes) {
    // This machine's build of it, in the node's network and on the node's files.
    const proc = `/proc/${leaderOf(name, node.name).pid}`
    const textfiles = `--collector.textfile.directory=${proc}/root/var/lib/prometheus/node-exporter`
    start(
      'nsenter',
      `--net=${proc}/ns/net`,
      exporter,
      '--collector.disable-defaults',
      '--collector.textfile',
      textfiles,
    )
  }
  const settings = {
    global: { scrape_interval: '5s', evaluation_interval: '5s' },
    rule_files: ['alerts.yaml'],
    scrape_configs: [{ job_name: 'node', static_configs: [{ targets: lab.nodes.map((one) => instanceOf(one.name)) }] }],
  }
  writeFileSync(join(folder, 'prometheus.yml'), JSON.stringify(settings))
  start(prometheus, `--config.file=${folder}/prometheus.yml`, `--storage.tsdb.path=${folder}/data`)
})
afterAll(async () => {
  ending.abort()
  await Promise.allSettled(running)
  await takeDown(name)
})

/** The labels of each series that Prometheus finds. */
async function found(query: string): Promise<Record<string, string>[]> {
  const { stdout } = await lab.run(['curl', '-sS', '--data-urlencode', `query=${query}`, '127.0.0.1:9090/api/v1/query'])
  return JSON.parse(stdout).data.result.map(({ metric }) => metric)
}
const instancesOf = async (query: string) => (await found(query)).map(({ instance }) => instance).sort()

test('Prometheus gets every metric of the manual from both nodes, and no alert fires', async () => {
  const manual = readFileSync(join(import.meta.dirname, '../../docs/watch.md'), 'utf8')
  const both = ['s1', 'a1'].map(instanceOf)
  await expect.poll(() => instancesOf('cni_migrate_connections_total >= 30'), polling).toEqual(both)
  for (const metric of manual.match(/cni_migrate_\w+/g))
    await expect.poll(() => instancesOf(`count by (instance) (${metric})`), polling).toEqual(both)
  expect(await instancesOf('cni_migrate_failed_connections_total == 0')).toEqual(both)
  expect(await instancesOf('node_textfile_scrape_error == 0')).toEqual(both)
  expect(await found('ALERTS')).toEqual([])
})

test("when kube-router refuses the test pod's allowed packets on one node, the alert fires for that node", async () => {
  // Its sets then lack the DNS pod, as they lack each new pod for a while. The next sync would refill them.
  const ipset = '/var/lib/rancher/k3s/data/current/bin/ipset'
  const firing = async () => {
    await onNode(lab, 'a1', `for set in $(${ipset} list -n | grep ^KUBE-DST-); do ${ipset} flush $set; done`)
    return await found('ALERTS{alertstate="firing"}')
  }
  await expect
    .poll(firing, polling)
    .toMatchObject([{ alertname: 'KubeRouterRefusesAllowedPackets', instance: instanceOf('a1') }])
  await expect.poll(() => instancesOf('cni_migrate_failed_connections_total > 0'), polling).toEqual([instanceOf('a1')])
})
