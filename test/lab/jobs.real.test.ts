import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { components } from '../../src/lab/components.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { cronJob, namespace } from '../../src/lab/scenarios/manifests.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { busybox, manifestsFor } from './support/own-images.ts'

// Jobs that end at the worst moment: as soon as K3s has stopped on their node. No Cilium is installed.
const name = 'real-jobs'
const policies = ['Never', 'OnFailure']
const folder = '/var/lib/jobs'
let lab: Lab

const runbook = `import { defineRunbook, phase } from 'cni-migrate'
import { builtin } from 'cni-migrate/steps'

const ids = ['cronjobs-paused', 'policies-off-servers', 'cronjobs-resumed']
export default defineRunbook({
  name: 'restart',
  description: 'Restart K3s as it is',
  phases: () => [phase('restart', 'Restart', ids.map((id) => builtin[id]()))],
})
`

const apply = async (objects) => kubectl(lab, `apply -f - <<'END'\n${await manifestsFor(lab, objects, [busybox])}END`)
const linesOf = async (file: string) =>
  (await onNode(lab, 's1', `cat ${folder}/${file} 2>/dev/null || :`)).split('\n').filter(Boolean).sort()

/** Each ends with 0 when K3s' process is gone, or the file ROUND.end exists. It notes its work in the file ROUND. */
async function startJobs(round: string): Promise<void> {
  const pid = (await onNode(lab, 's1', 'systemctl show --property MainPID --value k3s')).trim()
  const job = (restartPolicy: string) => {
    const wait = `while [ -d /proc/${pid} ] && [ ! -e /work/${round}.end ]; do sleep 0.1; done`
    const script = `echo ${restartPolicy} >>/work/${round}.begun; ${wait}; echo ${restartPolicy} >>/work/${round}`
    const volumeMounts = [{ name: 'work', mountPath: '/work' }]
    const spec = {
      restartPolicy,
      hostPID: true,
      containers: [{ name: 'job', image: busybox, command: ['sh', '-c', script], volumeMounts }],
      volumes: [{ name: 'work', hostPath: { path: folder, type: 'DirectoryOrCreate' } }],
    }
    const metadata = { namespace: 'jobs', name: `${round}-${restartPolicy.toLowerCase()}` }
    return { apiVersion: 'batch/v1', kind: 'Job', metadata, spec: { template: { spec } } }
  }
  await apply(policies.map(job))
  await expect.poll(() => linesOf(`${round}.begun`)).toEqual(policies)
}

async function workDone(round: string) {
  await expect.poll(() => kubectl(lab, '-n jobs wait --for=condition=Complete job --all')).toContain('condition met')
  return await linesOf(round)
}

beforeAll(async () => {
  const twin = { summary: 'no pods', minNodes: 1, workload: () => ({ pods: 0, objects: [namespace('jobs')] }) }
  lab = await freshLab({ name, servers: 1, agents: 0, twin, disabled: components, say: console.log })
})
afterAll(() => takeDown(name))

test('a plain restart of K3s runs Jobs twice', async () => {
  await startJobs('plain')
  await onNode(lab, 's1', 'systemctl restart k3s')
  expect(await workDone('plain')).toEqual([...policies, ...policies].sort())
  expect(await kubectl(lab, '-n jobs get pods -o yaml')).toContain('exitCode: 255')
})

test('migrate waits for them, and suspends CronJobs meanwhile', async () => {
  const yearly = { namespace: 'jobs', name: 'yearly', schedule: '0 3 1 7 *' }
  await apply([cronJob(yearly, { image: busybox, command: ['true'] })])
  const isSuspended = () => kubectl(lab, '-n jobs get cronjob yearly -o jsonpath={.spec.suspend}')
  await startJobs('gentle')

  const [file, log] = ['restart.ts', 'restart.log'].map((one) => join(lab.stateDir, one))
  writeFileSync(file, runbook, { mode: 0o600 })
  const said = () => (existsSync(log) ? readFileSync(log, 'utf8') : '')
  const command = ['sh', '-c', 'migrate run --yes --runbook "$0" >"$1" 2>&1; echo "exit code $?" >>"$1"', file, log]
  const running = lab.run(command, { env: { MIGRATE_INVENTORY: lab.inventoryFile } })
  await expect.poll(said).toMatch(/waiting for the Jobs on s1|exit code \d+\n$/)
  expect(await isSuspended(), said()).toBe('true')
  await onNode(lab, 's1', `touch ${folder}/gentle.end`)
  await running

  expect(said()).toMatch(/exit code 0\n$/)
  expect(await workDone('gentle')).toEqual(policies)
  expect(await isSuspended()).toBe('false')
})
