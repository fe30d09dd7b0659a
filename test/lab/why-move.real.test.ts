/**
 * The reason for the product, on a server and an agent: kube-router refuses the first connections of new pods, and Cilium does not.
 * The pods themselves judge what diagnose and verify say. The tests build on each other.
 */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { applyAndWait, web } from '../../bench/in-place/workload.ts'
import { components } from '../../src/lab/components.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { app, deployment, namespace, policy } from '../../src/lab/scenarios/manifests.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { busybox, manifestsFor } from './support/own-images.ts'
import { servicesServed } from './support/workload.ts'

const name = 'real-why'
const space = 'shop'
const forAMinute = ['--duration', '60s']
let lab: Lab
let operator: Operator

beforeAll(async () => {
  const twin = { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace(space)] }) }
  lab = await freshLab({ name, servers: 1, agents: 1, disabled: components, twin })
  const role = { role: 'client' }
  await applyAndWait(lab, [
    deployment({ namespace: space, name: 'db' }, web(), { nodes: ['s1'] }),
    deployment({ namespace: space, name: 'web', labels: role }, web(), { nodes: ['a1'] }),
    policy(space, 'db', {
      podSelector: app('db'),
      policyTypes: ['Ingress'],
      ingress: [{ from: [{ podSelector: { matchLabels: role } }] }],
    }),
  ])
  await servicesServed(lab)
  operator = await operatorOf(lab)
  await operator.init({ podCidr: 'keep' })
})
afterAll(() => takeDown(name))

const kubectl = (words: string) => onNode(lab, 's1', `k3s kubectl -n ${space} ${words}`)

/**
 * Starts a pod that the policy admits, and returns whether the first SYN of its program was answered.
 * On one machine, a refusal comes before connect() listens for it. The program then sends its SYN again, after a second.
 */
async function connectsAtOnce(number: number): Promise<boolean> {
  const db = await kubectl("get pods -l app=db -o 'jsonpath={.items[0].status.podIP}'")
  const script = `time -f 'took %e' nc -w 3 ${db} 8080 -e true && echo connected; sleep 8`
  const pod = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace: space, name: `job-${number}`, labels: { role: 'client' } },
    spec: {
      nodeName: number % 2 === 0 ? 's1' : 'a1',
      restartPolicy: 'Never',
      containers: [{ name: 'job', image: busybox, command: ['sh', '-c', script] }],
    },
  }
  await kubectl(`apply -f - <<'END'\n${await manifestsFor(lab, [pod])}END`)
  await kubectl(`wait '--for=jsonpath={.status.phase}=Succeeded' --timeout=120s pod/job-${number}`)
  const said = await kubectl(`logs job-${number}`)
  await kubectl(`delete pod job-${number}`)
  console.log(`job-${number}: ${said.replaceAll('\n', ' ')}`)
  return said.includes('connected') && Number(/took (.*)/.exec(said)[1]) < 1
}

/** Runs `migrate` while such pods start one after the other. */
async function besideNewPods(...args: string[]): Promise<{ said: string; pods: number; failed: number }> {
  let isRunning = true
  const running = operator.must(...args).finally(() => {
    isRunning = false
  })
  const outcomes: boolean[] = []
  async function startPods(): Promise<void> {
    while (isRunning) outcomes.push(await connectsAtOnce(outcomes.length))
  }
  const [said] = await Promise.all([running, startPods()])
  const failed = outcomes.filter((one) => !one).length
  console.log(`${said}\nBy their own logs, ${failed} of ${outcomes.length} pods did not connect at once.`)
  return { said, pods: outcomes.length, failed }
}

test('while no pod starts, diagnose finds no cause', async () => {
  const { stdout } = await operator.migrate(['diagnose', '--json', '--duration', '30s'])
  expect(JSON.parse(stdout).diagnoses).toEqual([])
})

test('while kube-router refuses new pods, diagnose names that cause and no other', async () => {
  const { pods, failed } = await besideNewPods('baseline', ...forAMinute)
  expect(failed).toBeGreaterThan(pods / 2)
  const { said } = await besideNewPods('diagnose', '--json', ...forAMinute)
  expect(JSON.parse(said.slice(said.indexOf('{'), said.lastIndexOf('}') + 1)).diagnoses).toMatchObject([
    { rule: 'fresh-pods', confidence: 'certain' },
  ])
})

test('after the move, new pods connect at once, and verify shows that', async () => {
  await operator.must('run', '--yes')
  const { said, failed } = await besideNewPods('verify', ...forAMinute)
  expect(failed).toBe(0)
  expect(said).toMatch(/new pods whose first connection failed +[1-9]\d* of \d+ +0 of [1-9]/)
})
