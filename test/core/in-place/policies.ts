/** Policies with an ipBlock keep their meaning through the move, and afterwards are the owner's alone. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { parse } from 'yaml'
import { applyAndWait, sidesOf } from '../../../bench/in-place/workload.ts'
import { mustRun } from '../../../src/base/program.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { app, policy, toYaml } from '../../../src/lab/scenarios/manifests.ts'
import type { Operator } from '../../lab/support/default-k3s/operator.ts'
import { accept } from '../../lab/support/edit-inventory.ts'
import { onNode } from '../../lab/support/lab-access.ts'
import { manifestsFor } from '../../lab/support/own-images.ts'
import type { Scene } from '../tell.ts'
import { block, kubectl, out, podOn, type Reached, rangeObjects, rangeStart, reach, space } from './pairs.ts'

const polling = { interval: 1_000, timeout: 180_000 }
const kept = (lab: Lab, name: string) => join(lab.stateDir, `${name}.json`)
const keep = (lab: Lab, name: string, value: unknown) => writeFileSync(kept(lab, name), JSON.stringify(value))
const recall = (lab: Lab, name: string) => JSON.parse(readFileSync(kept(lab, name), 'utf8'))

const working = (all: Reached[]) => all.flatMap(({ id, works }) => (works ? id : []))
const apply = async (lab: Lab, ...objects) =>
  onNode(lab, 's1', `k3s kubectl apply -f - <<'END'\n${await manifestsFor(lab, objects)}END`)
const json = async (operator: Operator, ...args: string[]) =>
  JSON.parse((await operator.migrate([...args, '--json'])).stdout)

/** What blocks a run: the names that the inventory could accept, or else the findings' ids. */
async function blockersOf(operator: Operator): Promise<string[]> {
  const { findings } = await json(operator, 'preflight')
  return [
    ...new Set<string>(findings.flatMap(({ level, id, accept = [id] }) => (level === 'blocks' ? accept : []))),
  ].sort()
}

/** A HelmChart with a Deployment, a claim, and an egress policy for all addresses at one port. */
async function giveChart(lab: Lab, port: number): Promise<void> {
  const dir = join(lab.stateDir, 'shop')
  const pod = podOn('s3', 'charted')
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
  const metadata = { name: 'shop', namespace: 'kube-system' }
  const chart = { apiVersion: 'helm.cattle.io/v1', kind: 'HelmChart', metadata, spec }
  await onNode(lab, 's1', `k3s kubectl apply -f - <<'END'\n${toYaml([chart])}END`)
  const portNow = "get networkpolicy charted --ignore-not-found -o 'jsonpath={..port}'"
  await expect.poll(() => kubectl(lab, portNow), polling).toBe(`${port}`)
  await kubectl(lab, 'rollout status deployment charted --timeout=180s')
}

export async function addPolicies(lab: Lab): Promise<void> {
  await applyAndWait(lab, await rangeObjects(lab))
  await giveChart(lab, 443)
}

export async function notePairsOnFlannel(lab: Lab): Promise<void> {
  const pairs = await reach(lab)
  // A cluster in which nothing works, or everything, would compare as equal too.
  expect(working(pairs)).toContain('s1 -> from-tunnel')
  expect(working(pairs)).not.toContain('free-s1 -> from-tunnel')
  keep(lab, 'pairs', pairs)
}

/** The pairs that differ from flannel. */
async function differing(lab: Lab): Promise<Reached[]> {
  const [onFlannel, now] = [recall(lab, 'pairs'), await reach(lab)]
  expect(now.map(({ id }) => id)).toEqual(onFlannel.map(({ id }) => id))
  const changed = now.filter(({ works }, at) => works !== onFlannel[at].works)
  console.log(`${working(now).length} of ${now.length} pairs work, and ${changed.length} differ from flannel`)
  return changed
}

export const expectPairsOfFlannel = async (lab: Lab): Promise<void> => expect.soft(await differing(lab)).toEqual([])

/** A range with the pods' gateway opens the pod's own node. Nothing else differs, and the plan has named that. */
export async function expectPairsAsPlanned(lab: Lab): Promise<void> {
  const { here, there } = sidesOf(lab)
  const changed = await differing(lab)
  const ownNodes = [`to-pods -> ${here.address}`, `to-ten -> ${there.address}`, 'to-ten -> the API servers']
  expect.soft(changed.map(({ id }) => id)).toEqual(ownNodes)
  expect.soft(recall(lab, 'named')).toEqual(expect.arrayContaining(changed.map(({ name }) => `opens ${name}`)))
}

/** Applies the edits that `migrate policies` writes, and accepts what no edit prevents. */
export async function clearBlockers({ lab, operator }: Scene): Promise<void> {
  const closing = ['from-tunnel', 'to-all-but-pods']
  // A range with the nodes also opens the NodePorts and host ports there.
  const opening = ['to-all-but-pods', 'to-lan', 'to-pods', 'to-ten'].map((one) => `policy-opens:${space}/${one}`)
  const blockers = await blockersOf(operator)
  // A flow that the nodes still remember can block beside its policy.
  const ofPolicies = blockers.filter((one) => one.startsWith('policy-'))
  expect.soft(ofPolicies).toEqual([...closing.map((one) => `policy-closes:${space}/${one}`), ...opening])
  const folder = join(operator.home, 'edited')
  await operator.must('policies', '-o', folder)
  expect.soft(readdirSync(folder)).toEqual(closing.map((one) => `${space}.${one}.yaml`))
  await apply(lab, ...readdirSync(folder).map((file) => parse(readFileSync(join(folder, file), 'utf8'))))
  const hanging = `node-connections-hang:${space}/from-tunnel`
  expect.soft(blockers).toContain(hanging)
  accept(operator, ...opening, hanging)
  expect(await blockersOf(operator)).toEqual([])
  const { differences } = await json(operator, 'policies')
  keep(
    lab,
    'named',
    differences.flatMap(({ effect, connections }) => connections.map((one) => `${effect} ${one}`)),
  )
}

export async function expectNoPolicyOfOurs({ lab, operator }: Scene): Promise<void> {
  const kinds = 'networkpolicies,ciliumnetworkpolicies,validatingadmissionpolicies,validatingadmissionpolicybindings'
  expect.soft(await kubectl(lab, `get ${kinds} -A --show-labels`)).not.toContain('cni-migrate')
  await operator.must('export', join(operator.home, 'exported'))
  const values = parse(readFileSync(join(operator.home, 'exported/values.yaml'), 'utf8'))
  expect.soft(values.policyCIDRMatchMode).toEqual(['pods', 'nodes'])
}

async function chartKeepsItsClaim(lab: Lab): Promise<void> {
  const claim = () => kubectl(lab, "get pvc data -o 'jsonpath={.metadata.uid} {.status.phase}'")
  const before = await claim()
  const isFirst = (await kubectl(lab, "get networkpolicy charted -o 'jsonpath={..port}'")) === '443'
  await giveChart(lab, isFirst ? 8443 : 443)
  expect.soft([await claim(), before.endsWith(' Bound')]).toEqual([before, true])
}

export const hasDns = async (lab: Lab, inSpace: string, client: string): Promise<boolean> => {
  const lookUp = 'nslookup -type=a kubernetes.default.svc.cluster.local'
  return (await kubectl(lab, `-n ${inSpace} exec deploy/${client} -- ${lookUp} 2>&1 || :`)).includes('10.43.0.1\n')
}

async function newPolicyDecides(lab: Lab): Promise<void> {
  await applyAndWait(lab, [out('later', [block('0.0.0.0/0')]), podOn('s3', 'later')])
  expect.soft(await hasDns(lab, space, 'later')).toBe(true)
  await apply(lab, out('later', [block('192.168.77.0/24')]))
  const { here, there } = sidesOf(lab)
  const lan = [there.address, here.address, 'other machines', 'the API servers']
  expect.soft(working(await reach(lab, ['later']))).toEqual(lan.map((one) => `later -> ${one}`))
  await kubectl(lab, 'delete deployment,networkpolicy later --cascade=foreground')
}

async function newRangeRenamesPods(lab: Lab): Promise<void> {
  const identities = async (): Promise<string[]> => {
    const { items } = JSON.parse(await kubectl(lab, '-n in-place get ciliumendpoints -o json'))
    return items.flatMap(({ metadata, status }) => (metadata.name.startsWith('newcomer') ? [] : status.identity.id))
  }
  // Narrower than every range that a policy names, and together they have every pod.
  const starts = await Promise.all(lab.nodes.map((node) => rangeStart(lab, node.name)))
  const from = starts.flatMap((start) => [block(`${start}/25`), block(start.replace(/0$/, '128/25'))])
  const before = await identities()
  await apply(lab, policy(space, 'new-range', { podSelector: app('from-all'), ingress: [{ from }] }))
  await expect.poll(async () => (await identities()).filter((one) => before.includes(one)), polling).toEqual([])
  await kubectl(lab, 'delete networkpolicy new-range')
}

export async function changePolicies(lab: Lab): Promise<void> {
  await chartKeepsItsClaim(lab)
  await newPolicyDecides(lab)
  await newRangeRenamesPods(lab)
}
