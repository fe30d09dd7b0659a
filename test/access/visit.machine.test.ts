import { describe, expect, test } from 'vitest'
import { askProbe } from '../../src/cluster/probes/orders.ts'
import { someNamespaces } from '../cluster/probes/some-namespaces.ts'
import { digest, programs, visited } from '../support/program.ts'

const ask = (node) => askProbe(node, 'read-attachments', { withinMs: 1 }, { mode: 'read', timeoutMs: 10_000 })

async function oneNode(setup = '') {
  const { bare, sh } = await someNamespaces(['s1'], `ip netns add s1\n${setup}`)
  const sent: string[] = []
  const counting = (name: string) => ({
    name,
    run(command) {
      if (command.argv[3] === 'put-program') sent.push(command.mode)
      return bare(name).run(command)
    },
  })
  const left = () => sh('s1', 'find /var/lib -mindepth 1; ps -eo stat=,args= | grep "^[^Z].*[e]xpire" || :')
  return { visit: () => visited(['s1'], counting), sh: (text: string) => sh('s1', text), sent, left }
}

describe("the nodes' program", { timeout: 60_000 }, () => {
  test('is sent once for orders that come together, and leaves with the connections', async () => {
    const { visit, sent, left } = await oneNode()
    const nodes = visit()
    await Promise.all([1, 2, 3].map(() => ask(nodes.get('s1'))))
    expect(sent).toEqual(['read'])
    expect(await left()).toContain(`${programs}/${digest}.visit expire`)
    await nodes.close()
    await expect.poll(left).toBe('')
  })

  test('is sent again when another migrate has left, and stays for a service that has it', async () => {
    const { visit, sent, sh } = await oneNode()
    const [first, second] = [visit(), visit()]
    for (const nodes of [first, second]) await ask(nodes.get('s1'))
    await second.close()
    await ask(first.get('s1'))
    await sh(`ln ${programs}/${digest}.visit ${programs}/${digest}.flows`)
    await first.close()
    await ask(visit().get('s1'))
    expect([sent.length, await sh(`ls ${programs}`)]).toEqual([2, `${digest}.flows\n`])
  })

  test('removes itself when the login of a killed migrate is ended', async () => {
    const { visit, sh, left } = await oneNode()
    await ask(visit().get('s1'))
    // It listens for the signal once it watches its folder.
    const pid = '$(ps -eo pid=,args= | awk \'$3 == "expire" { print $1 }\')'
    await expect.poll(() => sh(`ls -l /proc/${pid}/fd`)).toContain('inotify')
    await sh(`kill ${pid}`)
    await expect.poll(left).not.toContain('cni-migrate')
  })

  test('names a full disk, and leaves no part', async () => {
    const { visit, left } = await oneNode('mount -o remount,size=1m /var/lib')
    await expect(ask(visit().get('s1'))).rejects.toThrow('Is that disk full?')
    expect(await left()).not.toContain('cni-migrate')
  })

  test('is not sent to a node with another CPU', async () => {
    const { visit, sent } = await oneNode(`printf '#!/bin/sh\\necho armv7l' >/mnt/bin/uname; chmod +x /mnt/bin/uname`)
    await expect(ask(visit().get('s1'))).rejects.toThrow('its CPU is neither amd64 nor arm64')
    expect(sent).toEqual([])
  })
})
