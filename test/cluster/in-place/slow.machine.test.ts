import { expect, test } from 'vitest'
import { programFile, tellCopy } from '../../../src/cluster/in-place/program.ts'
import { anyTime, describeOnNodes, eventually, twoPods } from './support/cluster.ts'
import type { TestNode } from './support/node.ts'
import { startPod } from './support/pods.ts'
import { balance, carrier, open, proxy, service } from './support/traffic.ts'

/** Puts a script in front of a program of the node. `$real` is the program. */
const wrap = (node: TestNode, program: string, script: string) =>
  node.sh(
    `real=$(command -v ${program}); { echo '#!/bin/sh'; echo "real=$real"; cat; } > /run/wrap; install /run/wrap /usr/local/sbin/${program}`,
    script,
  )

/** cilium-dbg answers after so many seconds. Its calls are noted in /run/listed. */
const slowAgent = (node: TestNode, seconds: number) =>
  wrap(node, 'nsenter', `case $* in *cilium-dbg*) echo "$*" >> /run/listed; sleep ${seconds} ;; esac; exec $real "$@"`)

describeOnNodes('a slow node', () => {
  test('has time for cilium-dbg in both directions, and waits for it only once on the way back', async () => {
    const { cluster, n0, n1, here, there } = await twoPods()
    const second = await startPod(n1, 'second')
    await proxy(cluster, there)
    await cluster.adopt()
    await balance(cluster, there, second)
    await slowAgent(n0, 6)
    const ofFlannel = await open(here, there, service.address, service.port)
    await cluster.switchTo('cilium')
    await ofFlannel.use()

    const ofCilium = await open(here, second, service.address, service.port)
    await cluster.switchTo('flannel')
    for (const connection of [ofFlannel, ofCilium]) await connection.use()
    expect(await n0.sh("grep -c 'ct list' /run/listed")).toBe('1')
  })

  test('whose agent hangs goes back when its lease runs out', async () => {
    const { cluster, n0, here, there } = await twoPods()
    await cluster.adopt()
    await cluster.propose('cilium')
    await slowAgent(n0, 3_600)
    await cluster.tellAll('renew', 'cilium', '2000')
    await eventually(cluster.networks).toEqual(['flannel', 'flannel'])
    expect(await carrier(here, there)).toBe('flannel')
  })

  test('starts its programs ahead of the moment, and neither the order nor the keeper switches before it', async () => {
    const { cluster, n0, here, there } = await twoPods()
    await cluster.adopt()
    await cluster.tellAll('get-ready')
    await n0.sh('echo 600000 > /run/cni-migrate-handover/ahead')
    const atMs = Number(await n0.tell('clock')) + 500_000
    const notingGroup = ['sh', '-c', 'echo $$ > /run/order; exec "$@"', 'sh']
    const order = n0.attempt(['propose', 'cilium', `${atMs}`, '10000', '600000', '3000'], notingGroup)
    const waiting = () => n0.sh(`grep -lzxs -- - /proc/[0-9]*/cmdline | sed 's/cmdline/comm/' | xargs -r cat | sort`)
    await eventually(waiting).toBe('ip\ntc')
    expect(await carrier(here, there)).toBe('flannel')

    await n0.sh('kill -KILL -$(cat /run/order)')
    await order
    await eventually(waiting).toBe('ip\ntc')
    expect([n0.network(), await carrier(here, there)]).toEqual(['flannel', 'flannel'])
  })

  test('gives the API more time when it needs that', async () => {
    const { cluster, n0 } = await twoPods()
    await cluster.standBy()
    const late = `case $* in *'--max-time '[123]' '*) sleep 2; exit 28 ;; esac; sleep 3; exec $real "$@"`
    await wrap(n0, 'curl', late)
    await n0.sh('systemctl restart cni-migrate-handover.service')
    await cluster.decide('cilium')
    await eventually(n0.decision).toBe('cilium')
  })

  test('is not kept on Cilium beyond its lease by an order to go back later', async () => {
    const { cluster, n0 } = await twoPods()
    await cluster.adopt()
    await cluster.propose('cilium')
    await n0.sh('systemctl stop cni-migrate-handover.service')
    await n0.tell('renew', 'cilium', '10000')
    const atMs = Number(await n0.tell('clock')) + 59_000
    await n0.tell('propose', 'flannel', `${atMs}`, '10000', ...anyTime)
    expect([n0.network(), Number(await n0.tell('clock')) < atMs]).toEqual(['flannel', true])
  })

  test("is sent the program with an order only if it has another release's", async () => {
    const { cluster, n0 } = await twoPods()
    const sent: number[] = []
    const get = (name: string) => ({
      name,
      run(command) {
        sent.push(command.stdin.length)
        return cluster.world.nodes.get(name).run(command)
      },
    })
    const isProgramSent = async () => {
      expect(await tellCopy({ nodes: { get } }, n0.name, ['clock'], 60_000)).toMatch(/^\d+$/)
      return sent.splice(0).some((bytes) => bytes > programFile.length / 10)
    }
    expect(await isProgramSent()).toBe(true)
    await cluster.standBy()
    expect(await isProgramSent()).toBe(false)
    await n0.sh(
      'cd /var/lib/cni-migrate/handover; echo exit 1 > other; mv other program; sha256sum < program > running',
    )
    expect(await isProgramSent()).toBe(true)
  })
})
