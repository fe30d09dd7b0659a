import { afterAll, beforeAll, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { loadFacts } from '../../src/cli/files.ts'
import { ciliumOf, type Enforcer, kubeRouter } from '../../src/cluster/policies/enforcers.ts'
import { type End, evaluatorOf } from '../../src/cluster/policies/verdict.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { waitUntil } from '../../src/lab/host.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { network } from '../../src/lab/layout.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { settledState } from './support/cluster-state.ts'
import { editInventory } from './support/edit-inventory.ts'
import { avoidIpBlockFault, quietLab, takeDown } from './support/fresh-lab.ts'
import { onNode, serverOf } from './support/lab-access.ts'
import { migrate, mustMigrate } from './support/migrate.ts'
import { policyKinds } from './support/policy-kinds.ts'
import { sctpArrives } from './support/sctp.ts'

// What each kind of policy does on a real kube-router, and after the move on a real Cilium (docs/policies.md#differences). The
// tests build on each other, in this order.
const name = 'real-policies'
const outsidePort = 8_443
let lab: Lab
const outside = new AbortController()

beforeAll(async () => {
  lab = await quietLab({ name, servers: 1, agents: 1, twin: policyKinds })
  avoidIpBlockFault(lab)
  const listen = `require("net").createServer((one) => one.end()).listen(${outsidePort}, "${network.operator}")`
  // Ends with the tests.
  lab.run([process.execPath, '-e', listen], { signal: outside.signal }).catch(() => {})
})
afterAll(async () => {
  outside.abort()
  await takeDown(name)
})

const kubectl = (script: string) => onNode(lab, serverOf(lab), `k3s kubectl -n kinds ${script}`)
const ipOf = async (app: string) =>
  (await kubectl(`get pods -l app=${app} -o jsonpath='{.items[0].status.podIP}'`)).trim()
/** Whether a command in this workload's pod succeeds. Throws when it could not run. */
const works = async (app: string, command: string) =>
  (await kubectl(`exec deploy/${app} -- sh -c '{ ${command}; } >/dev/null 2>&1 && echo yes || echo no'`)) === 'yes\n'

async function factsNow(): Promise<Facts> {
  const file = `${lab.stateDir}/facts.json`
  const { code, stderr } = await migrate(lab, ['plan', '--save-facts', file])
  expect([exitCodes.done, exitCodes.blocked], stderr).toContain(code)
  return loadFacts(file, loadInventory(lab.inventoryFile, { checkFiles: false }))
}

/** Accepts what blocks the run. The tests' own connections are flows too. @returns the names */
async function acceptLosses(...others: string[]): Promise<string[]> {
  const accept = (names: string[]) =>
    editInventory(lab, (inventory) => inventory.set('accept', ['policies-paused', ...names]))
  accept([])
  const { findings } = JSON.parse((await migrate(lab, ['preflight', '--json'])).stdout)
  const names = findings.flatMap(({ level, accept = [] }) => (level === 'blocks' ? accept : []))
  accept([...names, ...others])
  return names.filter((name) => name.includes(' -> ') || name.startsWith('policy-'))
}

/** Pairs of pods whose connection is not as foretold, of all that were tried. */
async function surprises(enforcer: (facts: Facts) => Enforcer): Promise<{ wrong: string[]; tried: number }> {
  const [{ reach = [] }, facts] = [await settledState(lab), await factsNow()]
  const judge = evaluatorOf(facts.kube, enforcer(facts))
  const ends = new Map<string, End>(
    facts.kube.pods.map((pod) => [`${pod.namespace}/${pod.name}`, { kind: 'pod', pod }]),
  )
  const tried = reach.flatMap((line) => {
    const [, source = '', target = '', answer] = /^(\S+) > (\S+): (yes|no)$/.exec(line) ?? []
    const [from, to] = [ends.get(source), ends.get(target)]
    const port =
      to?.kind === 'pod' ? to.pod.containerPorts?.find(({ protocol }) => protocol === 'TCP')?.port : undefined
    if (from === undefined || to === undefined || port === undefined) return []
    const { allowed } = judge.verdict({ from, to, port, protocol: 'TCP' })
    return [{ line, isForetold: allowed === (answer === 'yes') }]
  })
  return { wrong: tried.filter(({ isForetold }) => !isForetold).map(({ line }) => line), tried: tried.length }
}

/** Opens a connection, forbids it, and then asks for a page that does not exist. Without a question, the server would end it later. */
async function openConnectionGoesOn(): Promise<boolean> {
  const address = await ipOf('talker')
  const ask = `rm -f /tmp/go; { until [ -e /tmp/go ]; do sleep 1; done; printf "GET / HTTP/1.0\\r\\n\\r\\n"; sleep 5; } | timeout 50 nc ${address} 8080 | grep -q " 404 "`
  const answered = works('client', ask)
  const connected = `netstat -tn | grep -q "${address}:8080 *ESTABLISHED"`
  const waitFor = (waitingFor: string, isSo: () => Promise<boolean>) =>
    waitUntil(
      { waitingFor: () => waitingFor, timeoutMs: 50_000, everyMs: 500 },
      async () => (await isSo()) || undefined,
    )
  await waitFor('the connection', () => works('client', connected))
  const nobody = { podSelector: { matchLabels: { app: 'talker' } }, policyTypes: ['Ingress'] }
  const policy = {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { name: 'nobody' },
    spec: nobody,
  }
  await kubectl(`apply -f - <<'END'\n${JSON.stringify(policy)}\nEND`)
  await waitFor(
    'new connections to be refused',
    async () => !(await works('client', `nc -w 2 ${address} 8080 </dev/null`)),
  )
  await works('client', 'touch /tmp/go')
  const isAnswered = await answered
  await kubectl('delete networkpolicy nobody')
  return isAnswered
}

/** What `migrate policies` does not judge, or only for machines outside the cluster. */
const others = async () => ({
  'ping to a closed pod': await works('client', `ping -c 1 -W 2 ${await ipOf('closed')}`),
  'an exception that another range allows': await works(
    'two-ranges',
    `nc -w 2 ${network.operator} ${outsidePort} </dev/null`,
  ),
  'an open connection that a new policy forbids': await openConnectionGoesOn(),
  'SCTP that a rule allows': await sctpArrives(lab, 'kinds/client', 'kinds/sctp', await ipOf('sctp')),
  'SCTP to an open pod': await sctpArrives(lab, 'kinds/client', 'kinds/talker', await ipOf('talker')),
})

test('kube-router: every connection is as foretold', async () => {
  const { wrong, tried } = await surprises(() => kubeRouter)
  expect(wrong).toEqual([])
  expect(tried).toBeGreaterThan(100)
  expect(await others()).toEqual({
    'ping to a closed pod': true,
    'an exception that another range allows': false,
    'an open connection that a new policy forbids': true,
    'SCTP that a rule allows': true,
    'SCTP to an open pod': true,
  })
})

test('Cilium: every connection is as foretold', async () => {
  editInventory(lab, (inventory) => inventory.setIn(['cilium', 'values', 'policyCIDRMatchMode'], []))
  // Without a baseline, only the connections of the last two minutes are known.
  await settledState(lab)
  // No pod has asked for a name, so the plan only warns of this one. The run's last check tries it.
  const dns = 'kinds/all-addresses -> kube-system/kube-dns:53/udp'
  expect(await acceptLosses(dns)).toContain('kinds/client -> kinds/unknown-port:8080/tcp')
  await mustMigrate(lab, 'run', '--yes')
  const { wrong, tried } = await surprises(ciliumOf)
  expect(wrong).toEqual([])
  expect(tried).toBeGreaterThan(100)
  expect(await others()).toEqual({
    'ping to a closed pod': false,
    'an exception that another range allows': true,
    'an open connection that a new policy forbids': false,
    'SCTP that a rule allows': false,
    'SCTP to an open pod': false,
  })
  await mustMigrate(lab, 'rollback', '--yes')
})

/**
 * Without those that no policy of the pods behind them decides alone: through ports of a node, and of a pod through its own Service
 * (docs/traffic.md).
 */
const reachedByPolicy = async () =>
  ((await settledState(lab)).reach ?? []).filter(
    (line) => !/ > (nodeport|hostport):/.test(line) && !/^(\S+\/[a-z]+)-\S+ > service:\1:/.test(line),
  )

test('with the edits of migrate policies, the same connections work before and after', async () => {
  editInventory(lab, (inventory) => inventory.deleteIn(['cilium', 'values', 'policyCIDRMatchMode']))
  // No edit is possible for a label that Cilium ignores.
  await kubectl('delete networkpolicy ignored-label')
  const before = await reachedByPolicy()
  for (const { manifest } of JSON.parse(await mustMigrate(lab, 'policies', '--json')).corrections)
    await kubectl(`apply -f - <<'END'\n${manifest}END`)
  // No edit keeps ping and SCTP.
  expect((await acceptLosses()).filter((name) => !/\/(icmp|sctp)$/.test(name))).toEqual([])
  await mustMigrate(lab, 'run', '--yes')
  expect(await reachedByPolicy()).toEqual(before)
})
