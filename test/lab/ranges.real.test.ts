/** Policies with an ipBlock for pods and nodes keep their meaning (docs/policies.md#ipblock). The tests build on each other. */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { noticed } from '../../bench/in-place/judge.ts'
import { addWorkload, applyAndWait, fewestPods, fewestPolicies } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { mustRun } from '../../src/base/program.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import { network } from '../../src/lab/layout.ts'
import { app, namespace, policy, toYaml } from '../../src/lab/scenarios/manifests.ts'
import { buildProgramOf, checkOut } from '../support/earlier-release.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { accept, editInventory } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { observed } from './support/observed.ts'
import { manifestsFor } from './support/own-images.ts'
import {
  block,
  kubectl,
  out,
  outsidePort,
  podOn,
  type Reached,
  rangeObjects,
  rangeStart,
  reach,
  space,
} from './support/range-policies.ts'

const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-ranges'
let lab: Lab
let operator: Operator
let onFlannel: Reached[]
const outside = new AbortController()

beforeAll(async () => {
  const twin = { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  const shape = { name, servers: 1, agents: 1, disabled: ['traefik', 'metrics-server'], twin, say: console.log }
  lab = isThere ? find(name) : await freshLab(shape)
  const listen = `require("net").createServer((one) => one.on("error", () => {}).end()).listen(${outsidePort}, "${network.operator}")`
  lab.run([process.execPath, '-e', listen], { signal: outside.signal }).catch(() => {})
  const objects = await rangeObjects(lab)
  await Promise.all([addWorkload(lab, fewestPods, fewestPolicies), applyAndWait(lab, objects)])
  onFlannel = await reach(lab)
})
afterAll(async () => {
  outside.abort()
  if (REAL_LAB === undefined) await takeDown(name)
})

/** A new folder, with what `init` writes, and the lab's chart and images. */
async function begin(program?: string): Promise<Operator> {
  rmSync(join(lab.stateDir, 'home-cluster'), { recursive: true, force: true })
  const one = await operatorOf(lab, program)
  await one.init({ podCidr: 'keep' })
  editInventory(one, (inventory) => inventory.delete('accept'))
  return one
}

const json = async (one: Operator, ...args: string[]) => JSON.parse((await one.migrate([...args, '--json'])).stdout)
const blockersIn = ({ findings }): string[] =>
  [...new Set(findings.flatMap(({ level, id, accept = [id] }) => (level === 'blocks' ? accept : [])))].sort()
const working = (all: Reached[]) => all.flatMap(({ id, works }) => (works ? id : []))
const apply = async (...objects) =>
  onNode(lab, 's1', `k3s kubectl apply -f - <<'END'\n${await manifestsFor(lab, objects)}END`)

/** The pairs that differ from flannel. Each must be among the connections that were named. */
async function differing(when: string, named: readonly string[] = []): Promise<string[]> {
  const now = await reach(lab)
  expect(now.map(({ id }) => id)).toEqual(onFlannel.map(({ id }) => id))
  const changed = now.filter(({ works }, at) => works !== onFlannel[at].works)
  console.log(`${when}: ${working(now).length} of ${now.length} pairs work, and ${changed.length} differ from flannel`)
  expect.soft(changed.filter((one) => !named.includes(`${one.works ? 'opens' : 'closes'} ${one.name}`))).toEqual([])
  return changed.map(({ id }) => id)
}

const namedBy = async (one: Operator): Promise<string[]> =>
  (await json(one, 'policies')).differences.flatMap(({ effect, connections }) =>
    connections.map((connection) => `${effect} ${connection}`),
  )

/** A range with the pods' gateway opens the pod's own node. One with the nodes opens the NodePorts and host ports there. */
const opening = ['to-all-but-pods', 'to-lan', 'to-pods', 'to-ten'].map((one) => `policy-opens:${space}/${one}`)
const ownNodes = () => [
  `to-pods -> ${lab.nodes[1].address}`,
  `to-ten -> ${lab.nodes[0].address}`,
  'to-ten -> the API servers',
]

const ofOurs = () =>
  onNode(
    lab,
    's1',
    `k3s kubectl get "networkpolicies,validatingadmissionpolicies,validatingadmissionpolicybindings$(k3s kubectl get crd ciliumnetworkpolicies.cilium.io >/dev/null 2>&1 && echo ,ciliumnetworkpolicies)" -A --show-labels | grep cni-migrate || :`,
  )

/** A HelmChart with a Deployment, a claim, and an egress policy for all addresses at one port. */
async function giveChart(port: number): Promise<void> {
  const dir = join(lab.stateDir, 'shop')
  const pod = podOn('a1', 'charted')
  pod.spec.template.spec.volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }]
  pod.spec.template.spec.containers[0].volumeMounts = [{ name: 'data', mountPath: '/data' }]
  const claim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name: 'data' },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } },
  }
  const objects = await manifestsFor(lab, [pod, claim, out('charted', [block('0.0.0.0/0')], [{ port: 'PORT' }])])
  mkdirSync(join(dir, 'templates'), { recursive: true })
  writeFileSync(join(dir, 'Chart.yaml'), 'apiVersion: v2\nname: shop\nversion: 1.0.0\n')
  writeFileSync(join(dir, 'templates/all.yaml'), objects.replace('PORT', '{{ .Values.port }}'))
  await mustRun(['tar', '-czf', 'shop.tgz', 'shop'], { cwd: lab.stateDir })
  const chartContent = readFileSync(join(lab.stateDir, 'shop.tgz'), 'base64')
  const spec = { chartContent, targetNamespace: space, valuesContent: `port: ${port}` }
  const chart = {
    apiVersion: 'helm.cattle.io/v1',
    kind: 'HelmChart',
    metadata: { name: 'shop', namespace: 'kube-system' },
    spec,
  }
  await onNode(lab, 's1', `k3s kubectl apply -f - <<'END'\n${toYaml([chart])}END`)
  const portNow = "get networkpolicy charted --ignore-not-found -o 'jsonpath={..port}'"
  await expect.poll(() => kubectl(lab, portNow), { interval: 1_000 }).toBe(`${port}`)
  await kubectl(lab, 'rollout status deployment charted')
}

const hasDns = async (client: string) =>
  (await kubectl(lab, `exec deploy/${client} -- nslookup kubernetes.default.svc.cluster.local 2>&1 || :`)).includes(
    '10.43.0.1\n',
  )

describe('a move', () => {
  let named: string[]

  test('blocks by name, and its edits change nothing on flannel', async () => {
    console.log(working(onFlannel).join('\n'))
    await giveChart(443)
    operator = await begin()
    const closing = ['from-tunnel', 'to-all-but-pods'].map((one) => `policy-closes:${space}/${one}`)
    expect(blockersIn(await json(operator, 'preflight')).filter((one) => one.startsWith('policy-'))).toEqual([
      ...closing,
      ...opening,
    ])
    const folder = join(operator.home, 'edited')
    console.log(await operator.must('policies', '-o', folder))
    expect(readdirSync(folder)).toEqual([`${space}.from-tunnel.yaml`, `${space}.to-all-but-pods.yaml`])
    await apply(...readdirSync(folder).map((file) => parse(readFileSync(join(folder, file), 'utf8'))))
    const left = blockersIn(await json(operator, 'preflight'))
    console.log(left)
    expect(left.filter((one) => one.startsWith('policy-'))).toEqual(opening)
    accept(operator, ...left)
    named = await namedBy(operator)
    expect(await differing('with the edits')).toEqual([])
  })

  test('allows the same pairs in the trial', async () => {
    await operator.ends(exitCodes.stopped, ['run', '--until', 'trial', '--yes'])
    expect(await differing('in the trial', named)).toEqual(ownNodes())
  })

  test('and after the commit, with no object of ours', async () => {
    console.log((await operator.must('resume', '--yes')).slice(-2_000))
    expect(await differing('after the commit', named)).toEqual(ownNodes())
    expect(await ofOurs()).toBe('')
    await operator.must('export', join(operator.home, 'exported'))
    const values = parse(readFileSync(join(operator.home, 'exported/values.yaml'), 'utf8'))
    expect(values.policyCIDRMatchMode).toEqual(['pods', 'nodes'])
  })

  test('then a HelmChart whose policy changes is upgraded, and keeps its claim', async () => {
    const uidOfClaim = () => kubectl(lab, "get pvc data -o 'jsonpath={.metadata.uid} {.status.phase}'")
    const before = await uidOfClaim()
    await giveChart(8443)
    expect([await uidOfClaim(), before.endsWith(' Bound')]).toEqual([before, true])
  })

  test('a new pod with egress to all addresses has DNS, and a narrowed policy closes at once', async () => {
    await applyAndWait(lab, [out('later', [block('0.0.0.0/0')]), podOn('a1', 'later')])
    expect(await hasDns('later')).toBe(true)
    await apply(out('later', [block('192.168.77.0/24')]))
    const lan = [...lab.nodes.map(({ address }) => address), 'other machines', 'the API servers']
    expect(working(await reach(lab, ['later']))).toEqual(lan.map((one) => `later -> ${one}`))
    await kubectl(lab, 'delete deployment,networkpolicy later')
  })

  test('a policy with a new range gives pods new identities, and loses no connection', async () => {
    const identities = async (): Promise<string[]> => {
      const { items } = JSON.parse(await onNode(lab, 's1', 'k3s kubectl -n in-place get ciliumendpoints -o json'))
      return items.flatMap(({ metadata, status }) => (metadata.name.startsWith('newcomer') ? [] : status.identity.id))
    }
    // Narrower than every range that a policy names, and together they have every pod.
    const starts = await Promise.all(lab.nodes.map((node) => rangeStart(lab, node.name)))
    const from = starts.flatMap((start) => [block(`${start}/25`), block(start.replace(/0$/, '128/25'))])
    const before = await identities()
    const add = async () => {
      await apply(policy(space, 'new-range', { podSelector: app('from-all'), ingress: [{ from }] }))
      await expect
        .poll(async () => (await identities()).filter((one) => before.includes(one)), { interval: 1_000 })
        .toEqual([])
    }
    await observed(lab, 'a new range', add, noticed)
    await kubectl(lab, 'delete networkpolicy new-range')
  })

  test('allows the same pairs after the rollback', async () => {
    await operator.must('verify')
    await operator.must('rollback', '--to', 'flannel', '--yes')
    expect(await differing('after the rollback')).toEqual([])
  })
})

describe('a cluster that 0.33 has moved', () => {
  let moved: Reached[]

  test('has corrections and the admission policy', async () => {
    const clone = await checkOut('47d397c8')
    await buildProgramOf(clone)
    const earlier = await begin(join(clone, 'src/cli/main.js'))
    const blockers = blockersIn(await json(earlier, 'preflight'))
    console.log(blockers)
    // 0.33 takes its own forbidden probe from another node's gateway for a client of that flow.
    accept(earlier, ...blockers, 'policy-skipped-once', `own-node -> ${space}/from-lan:8080/tcp`)
    await earlier.must('run', '--yes')
    expect(await ofOurs()).toMatch(/to-all-pods-out.*cni-migrate-corrections.*to-all-nodes/s)
    operator = await operatorOf(lab)
    moved = await reach(lab)
  })

  test('drops the DNS of a new pod, and diagnose names the cause', async () => {
    await applyAndWait(lab, [out('later', [block('0.0.0.0/0')]), podOn('a1', 'later')])
    expect(await hasDns('later')).toBe(false)
    // As an application does, it goes on asking.
    const ask = 'while :; do nslookup kubernetes.default.svc.cluster.local; done'
    await kubectl(lab, `exec deploy/later -- sh -c '${ask} </dev/null >/dev/null 2>&1 &'`)
    const { said } = await operator.migrate(['diagnose', '--duration', '15s'])
    console.log(said)
    expect(said).toMatch(/range-unmatched.*after-update/s)
    const { findings } = await json(operator, 'verify')
    expect(JSON.stringify(findings.filter(({ id }) => id === 'corrections-current'))).toContain(
      `${space}/to-all-pods-out`,
    )
  })

  test('after-update leaves no object of ours, and the traffic of flannel', async () => {
    const blockers = blockersIn(await json(operator, 'preflight', '--runbook', 'after-update'))
    console.log(blockers)
    accept(operator, ...blockers)
    console.log((await operator.must('run', '--runbook', 'after-update', '--yes')).slice(-3_000))
    expect([await ofOurs(), await hasDns('later')]).toEqual(['', true])
    await kubectl(lab, 'delete deployment,networkpolicy later')
    expect(await differing('after after-update', await namedBy(operator))).toEqual(ownNodes())
    // Nothing closes. What opens had worked on flannel, and 0.33 had lost it. Or after-update has named it.
    const now = working(await reach(lab))
    expect(working(moved).filter((one) => !now.includes(one))).toEqual([])
    const opened = now.filter((one) => !working(moved).includes(one))
    console.log(opened)
    const isNamed = (pair: string) => blockers.includes(`policy-opens:${space}/${pair.split(' -> ')[0]}`)
    expect(opened.filter((one) => !working(onFlannel).includes(one) && !isNamed(one))).toEqual([])
  })
})
