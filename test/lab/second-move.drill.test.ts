/** A cluster that 0.17.2 has moved, and then broken by a second run. The tests build on each other. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { exitCodes } from '../../src/base/errors.ts'
import { type Lab, up } from '../../src/lab/lab.ts'
import { clusterDns, daemonSet, server } from '../../src/lab/scenarios/manifests.ts'
import { checkOut } from '../support/earlier-release.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { migrate, mustMigrate, planOf } from './support/migrate.ts'

const name = 'second-move'
let lab: Lab

beforeAll(async () => {
  await takeDown(name)
  const web = (image) =>
    daemonSet({ namespace: 'default', name: 'web' }, [
      server('web', image, [{ name: 'web', containerPort: 8080, protocol: 'TCP' }]),
    ])
  const workload = (_nodes, images) => ({ pods: 3, objects: [...clusterDns(images.dns), web(images.server)] })
  lab = await up({ name, servers: 1, agents: 1, twin: { summary: 'a few pods', minNodes: 2, workload } })
})
afterAll(() => takeDown(name))

const onBoth = (script: string) => Promise.all(lab.nodes.map((node) => onNode(lab, node.name, script)))
const chart = async () =>
  JSON.parse(await onNode(lab, 's1', 'k3s kubectl -n kube-system get helmchart cilium -o json')).spec
/** Without the ids of programs, which a new agent loads again. */
const network = () =>
  onBoth(
    `ip route; ip rule; ls /sys/class/net; for link in /sys/class/net/lxc????????????; do tc filter show dev \${link##*/} ingress | grep bytecode; done; true`,
  )

test('this release commits its trial, and takes back what its second run and its rollback did', async () => {
  const main = join(await checkOut('0773150d'), 'src/cli/main.js')
  const former = async (expected: number, ...args: string[]) => {
    const { code, stdout, stderr } = await lab.run([process.execPath, main, ...args, '--yes', '-i', lab.inventoryFile])
    expect(code, `${stdout}\n${stderr}`).toBe(expected)
  }
  await former(exitCodes.stopped, 'run', '--until', 'trial')
  await mustMigrate(lab, 'resume', '--yes')
  const before = await network()

  const inventory = parse(readFileSync(lab.inventoryFile, 'utf8'))
  inventory.cilium.values = { ...inventory.cilium.values, prometheus: { enabled: true } }
  writeFileSync(lab.inventoryFile, stringify(inventory))
  await former(exitCodes.failed, 'run')
  await former(exitCodes.failed, 'rollback')
  for (const broken of await network()) expect(broken).toMatch(/dev cni0.*bytecode/s)

  expect(await migrate(lab, ['plan'])).toMatchObject({
    code: exitCodes.blocked,
    stdout: expect.stringContaining('second move'),
  })
  expect(await mustMigrate(lab, 'rollback', '--yes')).toContain('everything is rolled back')
  expect(await network()).toEqual(before)
})

test('the edit of the inventory now changes only its value', async () => {
  const { valuesContent, ...before } = await chart()
  await mustMigrate(lab, 'run', '--yes')
  const after = await chart()
  expect(after).toMatchObject(before)
  expect(parse(after.valuesContent)).toEqual({ ...parse(valuesContent), prometheus: { enabled: true } })
  expect((await planOf(lab)).steps).toEqual([])
})
