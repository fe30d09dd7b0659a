/** A node that has taken its commit back is switched to flannel next. Its policies and Services must work there by then. */
import { expect, test } from 'vitest'
import type { Command } from '../../../src/access/ssh/node.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { committed } from '../../../src/moves/in-place/committed.ts'
import { noting } from '../../support/fake-guards.ts'
import { NodesApi } from '../../support/nodes-api.ts'

const kubeRouter = ':KUBE-ROUTER-FORWARD - [0:0]\n-A FORWARD -j KUBE-ROUTER-FORWARD\n'
const kubeProxy = ':KUBE-SERVICES - [0:0]\n-A KUBE-SERVICES -d 10.43.0.1/32 -j RETURN\n'
/** The commit removes the jump first, and the chains later. */
const leftOfKubeRouter = ':KUBE-ROUTER-FORWARD - [0:0]\n-A KUBE-ROUTER-FORWARD -j RETURN\n'

const rules = (filter: string, nat: string) =>
  `*filter\n:FORWARD ACCEPT [0:0]\n${filter}COMMIT\n*nat\n:OUTPUT ACCEPT [0:0]\n${nat}COMMIT\n`

const writtenAfterMs = 20_000

/**
 * K3s has just restarted on a1, which has the rules `now`. Later it has those from `before` the move again.
 * @returns for each request that the node got, whether it had those rules by then
 */
async function takeBack(before: string, now: string): Promise<boolean[]> {
  const api = new NodesApi()
  const { clock } = api.world
  const { rulesets } = Object.assign(api.facts.nodes.a1, { handover: { committed: false } }).netfilter
  rulesets['ip-nft'] = before
  const operation = committed(structuredClone(api.facts))
  const change = operation.diff(api.facts, 'a1', undefined)

  const writtenMs = clock.nowMs() + writtenAfterMs
  const isWritten = () => clock.nowMs() >= writtenMs
  api.onLook = () => Object.assign(rulesets, { 'ip-nft': isWritten() ? before : now })
  const requests: boolean[] = []
  const run = async ({ argv }: Command) => {
    if (argv.includes('uncommit')) requests.push(isWritten())
    return { kind: 'exited', code: 0, stdout: '{}\n', stderr: '' }
  }
  const world = { ...api.world, nodes: { get: () => ({ name: 'a1', run }) } } as unknown as World
  await operation.undo.run(world, 'a1', change, { ...noting(new Map()), patienceMs: 2 * writtenAfterMs })
  return requests
}

test.each([
  ["kube-router's rules", rules('', kubeProxy)],
  ["kube-router's rules, although its old chains are there", rules(leftOfKubeRouter, kubeProxy)],
  ["kube-proxy's rules", rules(kubeRouter, '')],
])('a rollback takes the commit back only when the node has %s', async (_what, now) => {
  expect(await takeBack(rules(kubeRouter, kubeProxy), now)).toEqual([true])
})

test('it waits for no rules that the node did not have before the move', async () => {
  expect(await takeBack(rules('', ''), rules('', ''))).toEqual([false])
})
