import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { components } from '../../src/lab/components.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import { network } from '../../src/lab/layout.ts'
import { app, type Manifest, namespace, policy, serving, toYaml } from '../../src/lab/scenarios/manifests.ts'
import type { Scenario } from '../../src/lab/scenarios/scenario.ts'
import { editInventory } from './support/edit-inventory.ts'
import { avoidIpBlockFault, freshLab, takeDown } from './support/fresh-lab.ts'
import { addressesOfServers, onNode, serverOf } from './support/lab-access.ts'
import { migrate, mustMigrate } from './support/migrate.ts'

// What an owner does to corrected policies after a move, with kubectl and with K3s' manifest controller, which applies and prunes
// as a GitOps tool does (docs/policies.md#change-a-corrected-policy). The tests build on each other, in this order.
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-corrections'
let lab: Lab

const egress = (client: string, to: object[], space = 'own'): Manifest =>
  policy(space, client, { podSelector: app(client), policyTypes: ['Egress'], egress: [{ to }] })
const wide = (client: string, space?: string) => egress(client, [{ ipBlock: { cidr: '0.0.0.0/0' } }], space)
const narrow = (client: string) => egress(client, [{ podSelector: app('kept') }])
/** The move edits this one, and also adds a correction beside it. */
const edited = egress('edited', [
  { ipBlock: { cidr: '192.168.77.0/24', except: [`${network.operator}/32`] } },
  { ipBlock: { cidr: '192.168.0.0/16' } },
])

const [byKubectl, byK3s] = [
  ['tightened', 'deleted'],
  ['synced', 'pruned'],
]
const clients = [...byKubectl, ...byK3s]
const twin: Scenario = {
  summary: 'policies that allow all addresses',
  minNodes: 1,
  workload(_nodes, images) {
    const pods = [...clients, 'kept', 'other'].map((one) => serving({ namespace: 'own', name: one }, images.server))
    const closed = policy('own', 'closed', { podSelector: {}, policyTypes: ['Egress'] })
    const policies = [closed, edited, wide('passing', 'passing'), ...byKubectl.map((one) => wide(one))]
    return { objects: [namespace('own'), namespace('passing'), ...pods, ...policies], pods: pods.length }
  },
}

const shell = (script: string) => onNode(lab, serverOf(lab), `kubectl() { k3s kubectl "$@"; }\n${script}`)
const kubectl = (words: string) => shell(`kubectl -n own ${words}`)
const send = (verb: string, ...objects: Manifest[]) => shell(`kubectl ${verb} -f - <<'END'\n${toYaml(objects)}\nEND`)
const labelled = (one: Manifest, round: string) => ({ ...one, metadata: { ...one.metadata, labels: { round } } })

function giveToK3s(...objects: Manifest[]): Promise<string> {
  const file = '/var/lib/rancher/k3s/server/manifests/own.yaml'
  return shell(`cat >${file}.new <<'END'\n${toYaml(objects)}\nEND\nmv ${file}.new ${file}`)
}
const roundsOf = (names: string[]) =>
  kubectl(`get networkpolicies ${names.join(' ')} --ignore-not-found -o jsonpath='{..metadata.labels.round}'`)

/** Whom a pod reaches, of two pods and the API. */
async function reachedBy(client: string): Promise<string[]> {
  const ipOf = (server: string) => kubectl(`get pods -l app=${server} -o jsonpath='{.items[0].status.podIP}'`)
  const ends = {
    kept: `${await ipOf('kept')} 8080`,
    other: `${await ipOf('other')} 8080`,
    api: `${addressesOfServers(lab)[0]} 6443`,
  }
  const tries = Object.entries(ends).map(([end, at]) => `nc -w 2 ${at} </dev/null >/dev/null 2>&1 && echo ${end};`)
  return (await kubectl(`exec deploy/${client} -- sh -c '${tries.join(' ')} true'`)).split('\n').filter(Boolean)
}
const all = ['kept', 'other', 'api']

/** The command that a refusal names, after its reason. */
function commandIn(refusal: string, client: string): string {
  const pattern = `own/${client} has corrections .* would go on allowing .* try again: (kubectl .* && kubectl .*=true')`
  const [, command] = new RegExp(pattern).exec(refusal) ?? []
  if (command === undefined) throw new Error(`no reason and command for ${client} in: ${refusal}`)
  return command
}
const refusalOf = (attempt: Promise<string>): Promise<string> =>
  attempt.then(
    (said) => `it passed: ${said}`,
    ({ message }) => message,
  )

const unfit = (json: string): string[] =>
  JSON.parse(json).findings.flatMap(({ id, accept }) => (id.startsWith('corrections-') ? (accept ?? id) : []))

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  lab = isThere ? find(name) : await freshLab({ name, servers: 1, agents: 1, twin, disabled: components })
  avoidIpBlockFault(lab)
  editInventory(lab, (inventory) => inventory.setIn(['cilium', 'podCidr'], 'keep'))
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

test('the move keeps what the policies allow', async () => {
  await giveToK3s(...byK3s.map((one) => labelled(wide(one), 'first')))
  await expect.poll(() => roundsOf(byK3s)).toBe('first first')
  await mustMigrate(lab, 'run', '--yes')
  for (const client of clients) expect(await reachedBy(client), client).toEqual(all)
  expect(unfit(await mustMigrate(lab, 'policies', '--json'))).toEqual([])
})

test('unchanged policies are applied again, and cut nothing', async () => {
  // With a new label, each tool really writes.
  const verbs = { apply: 'apply', server: 'apply --server-side --force-conflicts', replace: 'replace' }
  for (const [round, verb] of Object.entries(verbs)) {
    await send(verb, ...byKubectl.map((one) => labelled(wide(one), round)))
    expect(await roundsOf(byKubectl)).toBe(`${round} ${round}`)
  }
  await giveToK3s(...byK3s.map((one) => labelled(wide(one), 'second')))
  await expect.poll(() => roundsOf(byK3s)).toBe('second second')
  commandIn(await refusalOf(send('replace --force', wide('deleted'))), 'deleted')
  for (const client of clients) expect(await reachedBy(client), client).toEqual(all)
})

test('a deletion is refused, and after the command the traffic is what the other policies say', async () => {
  const remove = () => kubectl('delete networkpolicy deleted')
  await shell(commandIn(await refusalOf(remove()), 'deleted'))
  await remove()
  await expect.poll(() => reachedBy('deleted')).toEqual([])
})

test('an edit is refused, and corrections that the owner keeps are named until they are deleted', async () => {
  const tighten = () => send('apply', narrow('tightened'))
  const command = commandIn(await refusalOf(tighten()), 'tightened')
  await shell(command.split(' && ')[1])
  await tighten()
  expect(await reachedBy('tightened')).toEqual(all)
  const names = ['policy-opens:own/tightened-pods-out', 'policy-opens:own/tightened-nodes']
  const verified = await migrate(lab, ['verify', '--json'])
  expect([verified.code, unfit(verified.stdout)]).toEqual([exitCodes.worse, names])
  expect(unfit(await mustMigrate(lab, 'policies', '--json'))).toEqual(names)
  expect(await mustMigrate(lab, 'export', join(lab.stateDir, 'exported'))).toContain('own/tightened-pods-out')

  await shell(command)
  await expect.poll(() => reachedBy('tightened')).toEqual(['kept'])
  expect(unfit(await mustMigrate(lab, 'policies', '--json'))).toEqual([])
})

test("K3s' manifest controller is refused too, and goes on after the command", async () => {
  const events = () => shell(`kubectl -n kube-system get events -o jsonpath='{range .items[*]}{.message}{"\\n"}{end}'`)
  const follow = async (client: string) => {
    await expect.poll(events).toContain(`own/${client} has corrections`)
    expect(await reachedBy(client)).toEqual(all)
    await shell(commandIn(await events(), client))
  }
  await giveToK3s(narrow('synced'), wide('pruned'))
  await follow('synced')
  await expect.poll(() => reachedBy('synced')).toEqual(['kept'])

  await giveToK3s(narrow('synced'))
  await follow('pruned')
  await expect.poll(() => kubectl('get networkpolicy pruned --ignore-not-found')).toBe('')
  await expect.poll(() => reachedBy('pruned')).toEqual([])
})

test('a namespace with a corrected policy can be deleted', async () => {
  expect(await refusalOf(shell('kubectl -n passing delete networkpolicy passing'))).toContain('has corrections')
  await shell('kubectl delete namespace passing')
  expect(await shell('kubectl get namespace passing --ignore-not-found')).toBe('')
})

test('after-update forgets the policies without corrections, and a rollback removes the rest', async () => {
  const admission = (format: string) =>
    shell(
      `kubectl get validatingadmissionpolicies,validatingadmissionpolicybindings -l app.kubernetes.io/managed-by=cni-migrate -o ${format}`,
    )
  await mustMigrate(lab, 'run', '--runbook', 'after-update', '--yes')
  expect(await admission(`jsonpath='{..validations[*].expression}'`)).toBe('variables.policy != "own/edited"')

  await mustMigrate(lab, 'rollback', '--to', 'flannel', '--yes')
  expect(await admission('name')).toBe('')
  expect(await shell('kubectl get networkpolicies -A -l cni-migrate.io/correction -o name')).toBe('')
  expect(JSON.parse(await kubectl('get networkpolicy edited -o json')).spec).toEqual(edited.spec)
})
