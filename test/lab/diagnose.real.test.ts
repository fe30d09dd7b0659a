/** What diagnose says of a healthy cluster and of one with four faults, and verify after the move. The tests build on each other. */
import { type ChildProcess, spawn } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { applyAndWait } from '../../bench/in-place/workload.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { network } from '../../src/lab/layout.ts'
import { diagnosisReportSchema } from '../../src/report/json-reports.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { accept } from './support/edit-inventory.ts'
import * as workloads from './support/failing-workloads.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { servicesServed } from './support/workload.ts'

const name = process.env.REAL_LAB ?? 'real-diagnose'
const briefly = ['--duration', '10s']
let lab: Lab
let operator: Operator
let lanClient: ChildProcess | undefined

beforeAll(async () => {
  const twin = {
    summary: 'no pods',
    minNodes: 2,
    workload: () => ({ pods: 0, objects: workloads.healthy.slice(0, 1) }),
  }
  lab = await freshLab({ name, servers: 1, agents: 1, disabled: ['traefik', 'metrics-server', 'local-storage'], twin })
  // On a busy machine, the kubelet would restart CoreDNS for a slow answer.
  const patient = ['liveness', 'readiness'].map((kind) => ({
    op: 'replace',
    path: `/spec/template/spec/containers/0/${kind}Probe/timeoutSeconds`,
    value: 30,
  }))
  await kubectl(`-n kube-system patch deploy/coredns --type json -p '${JSON.stringify(patient)}'`)
  await applyAndWait(lab, workloads.healthy)
  await kubectl('-n kube-system rollout status deploy/coredns')
  await servicesServed(lab)
  operator = await operatorOf(lab)
  const values = { clustermesh: { policyDefaultLocalCluster: false }, operator: { replicas: 1 } }
  await operator.init({ podCidr: 'keep', values })
})
afterAll(async () => {
  lanClient?.kill()
  await takeDown(name)
})

const kubectl = (words: string) => onNode(lab, 's1', `k3s kubectl ${words}`)
const unwrapped = (text: string) => text.replaceAll(/\s+/g, ' ')

async function diagnosed(...args: string[]) {
  const { code, stdout, said } = await operator.migrate(['diagnose', '--json', ...args])
  if (code !== 0) throw new Error(said)
  return diagnosisReportSchema.parse(JSON.parse(stdout))
}

/** Replaces the pods of shop/web again and again during `work`. */
async function besideRollouts<Result>(work: Promise<Result>): Promise<Result> {
  let isRunning = true
  async function roll(): Promise<void> {
    while (isRunning)
      await kubectl('-n shop rollout restart deploy/web && k3s kubectl -n shop rollout status deploy/web')
  }
  const ending = work.finally(() => {
    isRunning = false
  })
  const rolling = roll()
  // Also after a failure, so that the next test finds no rollout.
  await Promise.allSettled([ending, rolling])
  await rolling
  return ending
}

test('on a healthy cluster, with rollouts and a pod that keeps trying a forbidden port, ten runs name no problem', async () => {
  for (let run = 1; run <= 10; run++) {
    const { failures, diagnoses, forbidden, passing, tried } = await besideRollouts(diagnosed(...briefly))
    console.log(`run ${run}: ${JSON.stringify({ tried, passing: passing.map((one) => one.name) })}`)
    expect({ failures, diagnoses }).toEqual({ failures: [], diagnoses: [] })
    expect(forbidden.map((one) => one.name)).toContain('shop/nosy -> shop/web:9000/tcp')
    expect(tried.byClients).toBeGreaterThan(0)
  }
})

test('a baseline counts as many refused packets for a pod as the kernel does', async () => {
  await applyAndWait(lab, workloads.refusing)
  const address = await kubectl("-n judge get pod -l app=db -o 'jsonpath={.items[0].status.podIP}'")
  const inKernel = async () => {
    const rules = await onNode(lab, 's1', 'iptables-save -c -t filter')
    const chain = new RegExp(`-d ${address}/32 .*-j (KUBE-POD-FW-\\w+)`).exec(rules)?.[1]
    return Number(new RegExp(`^\\[(\\d+):\\d+\\] -A ${chain} .*-j REJECT`, 'm').exec(rules)?.[1])
  }
  const baseline = operator.must('baseline', '--duration', '30s')
  // The first sample is the zero. It has been taken when later requests to sample run.
  const samplers = new Set<string>()
  const sampler = () => onNode(lab, 's1', "pgrep -n -f '[ ]sample-rejects$' || :")
  await expect.poll(async () => samplers.add(await sampler()).difference(new Set([''])).size).toBeGreaterThan(2)
  const before = await inKernel()
  await kubectl(`-n shop exec deploy/nosy -- sh -c 'for _ in 1 2 3 4 5; do nc -w 1 ${address} 5432 -e true; done; :'`)
  const refused = (await inKernel()) - before
  await baseline
  await kubectl('delete namespace judge')

  const folder = join(operator.home, '.migrate/home-cluster/baselines')
  const { rejects } = JSON.parse(readFileSync(join(folder, readdirSync(folder).sort().at(-1)), 'utf8'))
  const ofDb = rejects.flatMap((node) => node.rejects).filter(({ namespace }) => namespace === 'judge')
  const counted = ofDb.flatMap(({ increments }) => increments).reduce((sum, [, count]) => sum + count, 0)
  console.log(`The kernel has refused ${refused} packets, and the baseline has ${counted}.`)
  expect(refused).toBeGreaterThanOrEqual(5)
  expect(counted).toBe(refused)
})

test('stale rules in the other backend of iptables are named, with the connections that they stop', async () => {
  const chain = 'KUBE-POD-FW-STALESTALESTALE2'
  const web = await kubectl(
    "-n shop get endpointslices -l kubernetes.io/service-name=web -o 'jsonpath={..addresses[0]}'",
  )
  const jumps = web.split(' ').map((address) => `-A FORWARD -d ${address} -j ${chain}\n`)
  const rules = `*filter\n:${chain} - [0:0]\n${jumps.join('')}-A ${chain} -m mark ! --mark 0x10000/0x10000 -j REJECT\nCOMMIT\n`
  await onNode(lab, 's1', `iptables-legacy-restore <<'END'\n${rules}END`)
  const { failures, diagnoses } = await diagnosed(...briefly)
  await onNode(lab, 's1', 'iptables-legacy -F && iptables-legacy -X')
  expect(diagnoses).toMatchObject([{ rule: 'two-backends', where: [`node s1: legacy has ${chain}`] }])
  expect(failures).toContainEqual(
    expect.objectContaining({ name: 'shop/client -> shop/web:8080/tcp', by: 'client', causes: ['two-backends'] }),
  )
})

test('within three minutes, it names client, server and cause of four faults', async () => {
  const { notes, behindLoadBalancer, ingressOnHost, brokenInside, backup, lanPort } = workloads
  await applyAndWait(lab, [...notes, ...behindLoadBalancer, ...ingressOnHost, ...brokenInside])
  await kubectl("-n home wait service/hub '--for=jsonpath={.status.loadBalancer.ingress[1].ip}' --timeout=300s")
  await servicesServed(lab)
  await applyAndWait(lab, [backup])
  const calls = `while :; do timeout 3 bash -c '</dev/tcp/${lab.nodes[1].address}/${lanPort}'; sleep 1; done`
  lanClient = spawn('nsenter', [`--net=/run/netns/${lab.operatorNamespace}`, 'sh', '-c', calls], { stdio: 'ignore' })

  const beganMs = Date.now()
  const said = await operator.must('diagnose')
  const tookMs = Date.now() - beganMs
  console.log(`${said}\nThat took ${Math.round(tookMs / 1000)} s.`)
  expect(tookMs).toBeLessThan(180_000)
  const causeOf = (connection: string) =>
    new RegExp(`${connection} (?:(?! -> ).)*? Cause \\d: ([a-z-]+)\\. The move to Cilium ([a-z ]+)\\.`)
      .exec(unwrapped(said))
      ?.slice(1)
  expect(causeOf('notes/backup -> notes/db:5432/tcp')).toEqual(['fresh-pods', 'ends this'])
  expect(causeOf(`${network.operator} -> home/hub:${lanPort}/tcp`)).toEqual(['masked-client', 'does not end this'])
  expect(causeOf('edge/ingress -> blog/site:8080/tcp')).toEqual(['host-network-tarpit', 'does not end this'])
  expect(causeOf('media/vpn -> \\S+')).toEqual(['process-specific', 'does not end this'])
  expect(said).not.toContain('The cause is not known')
})

test('after the move, verify shows the Jobs as mended, and neither the ingress nor the pod', async () => {
  // As diagnose has advised. The move would be blocked without it.
  await kubectl(`-n home patch service hub -p '{"spec":{"externalTrafficPolicy":"Local"}}'`)
  // Some releases of Cilium keep the pods of other nodes from such a Service's address.
  accept(operator, 'local-address:home/hub')
  lanClient?.kill()
  console.log(await operator.must('baseline', '--duration', '60s'))
  await operator.must('run', '--yes')
  const said = await operator.must('verify')
  console.log(said)
  expect(unwrapped(said)).toMatch(
    /gone notes\/backup -> notes\/db:5432\/tcp: [1-9] of \d Jobs refused[a-z ]* before, 0 of [1-9] now/,
  )
  expect(unwrapped(said)).toContain('still fails edge/ingress -> blog/site:8080/tcp')
  expect(unwrapped(said)).toContain('still fails media/vpn -> ')
  expect(unwrapped(said)).not.toMatch(/gone (edge\/ingress|media\/vpn)/)
})
