import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { components } from '../../src/lab/components.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { cronJob } from '../../src/lab/scenarios/manifests.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { busybox, manifestsFor } from './support/own-images.ts'
import { smallLab } from './support/small-lab.ts'

// Jobs that end at the worst moment: as soon as K3s has stopped on their node. No Cilium is installed.
const name = 'real-jobs'
const units = { s1: 'k3s', a1: 'k3s-agent' }
const policies = ['Never', 'OnFailure']
const folder = '/var/lib/jobs'
let lab: Lab

const runbook = `import { defineRunbook, phase } from 'cni-migrate'
import { builtin } from 'cni-migrate/steps'

const ids = ['cronjobs-paused', 'policies-off-servers', 'policies-off-agents', 'cronjobs-resumed']
export default defineRunbook({
  name: 'restart',
  description: 'Restart K3s as it is',
  phases: () => [phase('restart', 'Restart', ids.map((id) => builtin[id]()))],
})
`

const apply = async (objects) => kubectl(lab, `apply -f - <<'END'\n${await manifestsFor(lab, objects, [busybox])}END`)
const linesOn = async (node: string, file: string) =>
  (await onNode(lab, node, `cat ${folder}/${file} 2>/dev/null || :`)).split('\n').filter(Boolean).sort()

/** Each ends with 0 when K3s' process is gone, or the file ROUND.end exists. It notes its work in the file ROUND. */
async function startJobs(round: string): Promise<void> {
  for (const [node, unit] of Object.entries(units)) {
    const pid = (await onNode(lab, node, `systemctl show --property MainPID --value ${unit}`)).trim()
    const job = (restartPolicy: string) => {
      const wait = `while [ -d /proc/${pid} ] && [ ! -e /work/${round}.end ]; do sleep 0.1; done`
      const script = `echo ${restartPolicy} >>/work/${round}.begun; ${wait}; echo ${restartPolicy} >>/work/${round}`
      const volumeMounts = [{ name: 'work', mountPath: '/work' }]
      const spec = {
        restartPolicy,
        nodeName: node,
        hostPID: true,
        containers: [{ name: 'job', image: busybox, command: ['sh', '-c', script], volumeMounts }],
        volumes: [{ name: 'work', hostPath: { path: folder, type: 'DirectoryOrCreate' } }],
      }
      const metadata = { namespace: 'default', name: `${round}-${node}-${restartPolicy.toLowerCase()}` }
      return { apiVersion: 'batch/v1', kind: 'Job', metadata, spec: { template: { spec } } }
    }
    await apply(policies.map(job))
    await expect.poll(() => linesOn(node, `${round}.begun`)).toEqual(policies)
  }
}

async function workDone(round: string) {
  await expect.poll(() => kubectl(lab, 'wait --for=condition=Complete job --all')).toContain('condition met')
  return { s1: await linesOn('s1', round), a1: await linesOn('a1', round) }
}

beforeAll(async () => {
  lab = await smallLab({ name, servers: 1, agents: 1, disabled: components, say: console.log })
})
afterAll(() => takeDown(name))

test('a plain restart of K3s runs Jobs twice, on a server and on an agent', async () => {
  await startJobs('plain')
  for (const node of ['a1', 's1']) await onNode(lab, node, `systemctl restart ${units[node]}`)
  const twice = [...policies, ...policies].sort()
  expect(await workDone('plain')).toEqual({ s1: twice, a1: twice })
})

test('migrate waits for them, and suspends CronJobs meanwhile', async () => {
  const yearly = { namespace: 'default', name: 'yearly', schedule: '0 3 1 7 *' }
  await apply([cronJob(yearly, { image: busybox, command: ['true'] })])
  const isSuspended = () => kubectl(lab, 'get cronjob yearly -o jsonpath={.spec.suspend}')
  await startJobs('gentle')

  const [file, log] = ['restart.ts', 'restart.log'].map((one) => join(lab.stateDir, one))
  writeFileSync(file, runbook, { mode: 0o600 })
  const said = () => (existsSync(log) ? readFileSync(log, 'utf8') : '')
  const command = ['sh', '-c', 'migrate run --yes --runbook "$0" >"$1" 2>&1; echo "exit code $?" >>"$1"', file, log]
  const running = lab.run(command, { env: { MIGRATE_INVENTORY: lab.inventoryFile } })
  for (const node of Object.keys(units)) {
    await expect.poll(said).toMatch(new RegExp(`waiting for the Jobs on ${node}|exit code \\d+\n$`))
    expect(await isSuspended(), said()).toBe('true')
    await onNode(lab, node, `touch ${folder}/gentle.end`)
  }
  await running

  expect(said()).toMatch(/exit code 0\n$/)
  expect(await workDone('gentle')).toEqual({ s1: policies, a1: policies })
  expect(await isSuspended()).toBe('false')
})
