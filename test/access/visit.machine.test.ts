import { describe, expect, test } from 'vitest'
import { staying } from '../../src/access/program/stay.ts'
import { askProbe } from '../../src/traffic/probes/requests.ts'
import { digest, programs, visited } from '../support/program.ts'
import { someNamespaces } from '../traffic/probes/some-namespaces.ts'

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
  const visit = (wrap = (node) => node) => visited(['s1'], (name) => wrap(counting(name)))
  return { visit, sh: (text: string) => sh('s1', text), sent, left }
}

describe("the nodes' program", { timeout: 60_000 }, () => {
  test('is sent once for requests that come together, and leaves with the connections', async () => {
    const { visit, sent, left } = await oneNode()
    const nodes = visit()
    await Promise.all([1, 2, 3].map(() => ask(nodes.get('s1'))))
    expect(sent).toEqual(['read'])
    await expect.poll(left).toContain(`${programs}/${digest}.visit expire`)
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

  const visitName = `${programs}/${digest}.visit`
  const watchers = `ps -eo pid=,args= | awk '$3 == "expire" { print $1 }'`
  const hoursOld = `echo $((($(date +%s) - $(stat -c %Y ${visitName})) / 3600))`

  test('stays for the next commands, each of which begins its time anew, and goes with the last', async () => {
    const { visit, sent, sh, left } = await oneNode()
    for (const _command of ['plan', 'baseline', 'run']) {
      await sh(`touch -c -d '7 hours ago' ${visitName}`)
      const nodes = visit(staying)
      await ask(nodes.get('s1'))
      await nodes.close('stays')
      await expect.poll(() => sh(hoursOld)).toBe('0\n')
    }
    await expect.poll(() => sh(`${watchers} | wc -l`)).toBe('1\n')
    const last = visit(staying)
    await last.get('s1').run({ argv: ['true'] })
    await last.close('goes')
    expect(sent).toHaveLength(1)
    await expect.poll(left).toBe('')
  })

  test('outlasts the service that had it', async () => {
    const { visit, sent, sh, left } = await oneNode()
    const first = visit()
    await ask(first.get('s1'))
    await sh(`ln ${visitName} ${programs}/${digest}`)
    await first.close('goes')
    await expect.poll(left).not.toContain('expire')
    const node = visit(staying).get('s1')
    await ask(node)
    await expect.poll(left).toContain(`${visitName} expire`)
    await sh(`rm ${programs}/${digest}`)
    await ask(node)
    expect(sent).toHaveLength(1)
  })

  test('removes itself when it is 8 hours old, and not before', async () => {
    const { visit, sh, left } = await oneNode()
    await ask(visit().get('s1'))
    const watcher = () => sh(watchers)
    await expect.poll(watcher).not.toBe('')
    /** Ends the wait between two looks, as its time limit does. */
    const lookAt = (age: string) => sh(`touch -c -d '${age} ago' ${visitName}; kill -KILL $(${watchers})`)
    const first = await watcher()
    await lookAt('470 minutes')
    await expect.poll(watcher).toSatisfy((pid) => pid !== '' && pid !== first)
    await lookAt('481 minutes')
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
