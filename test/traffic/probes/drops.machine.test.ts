import { describe, expect, test } from 'vitest'
import { watchingDrops } from '../../../src/traffic/probes/drops.ts'
import { containerFunctions } from '../../support/containers.ts'
import { agentSocket } from '../../support/program.ts'
import { someNamespaces } from './some-namespaces.ts'

const line =
  'xx drop (Policy denied) flow 0x9a1b to endpoint 412, ifindex 7, file bpf_lxc.c:2410, , identity world->31245: 192.168.77.21:40112 -> 10.42.0.5:8000 tcp SYN'

/** Its cilium-dbg prints what is written to /run/dropped. */
const withAgent = (agent: string) => `${containerFunctions}
ip netns add s1; mkfifo /run/dropped
printf '#!/bin/sh\\necho Press Ctrl-C to quit >&2\\nexec cat 0<>/run/dropped\\n' >/mnt/bin/cilium-dbg; chmod +x /mnt/bin/cilium-dbg
${agent}`

describe('drops', () => {
  test('are read while the work lasts, and then the monitor ends', async () => {
    const { nodes, sh } = await someNamespaces(['s1'], withAgent(agentSocket), { findsRaces: true })
    const [result, seen] = await watchingDrops(nodes, async () => {
      // The line has passed the monitor once that has taken more than its buffers hold.
      await sh('s1', `{ echo '${line}'; yes '' | head -c 300000; } >/run/dropped`)
      return 'done'
    })
    const [source, destination] = [
      { address: '192.168.77.21', port: 40112 },
      { address: '10.42.0.5', port: 8000 },
    ]
    expect([result, seen]).toEqual([
      'done',
      { drops: [{ node: 's1', reason: 'Policy denied', source, destination }], unwatched: [] },
    ])
    const left = () =>
      sh('s1', 'ls /run | grep cni-migrate || :; ps -eo stat=,comm= | grep -E "^[^Z]* (cat|timeout|bash)$" || :')
    await nodes.close()
    await expect.poll(left).toBe('')
  })

  test('take 1 MB at most', async () => {
    const { nodes, sh } = await someNamespaces(['s1'], withAgent(agentSocket), { findsRaces: true })
    const [, { drops }] = await watchingDrops(nodes, async () => {
      await sh('s1', `yes '${line}' | head -n 7100 >/run/dropped; yes '${line}' >/run/dropped 2>&1 &`)
    })
    expect(drops.length).toBeGreaterThan(6000)
    expect(drops.length).toBeLessThan(1024 ** 2 / line.length)
  })

  test("are not read from a pod that only has the agent's name", async () => {
    const { nodes } = await someNamespaces(
      ['s1'],
      withAgent('sleep 600 >/dev/null & container abc kube-system cilium-agent $!'),
    )
    expect(await watchingDrops(nodes, async () => null)).toEqual([null, { drops: [], unwatched: ['s1'] }])
  })
})
