import { mkdirSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { readAttachments, withAttachments } from '../../../src/evidence/outages/attachments.ts'
import { locate, pair } from '../../../src/traffic/probes/pairs.ts'
import { localNode } from '../../access/ssh/local-node.ts'
import { someFacts } from '../../support/some-facts.ts'

/** As containerd 2.2 writes it. */
const entry = (name: string, ip: string, annotations = {}) => ({
  kind: 'cniCacheV1',
  containerId: 'a1',
  cniArgs: [
    ['K8S_POD_NAMESPACE', 'shop'],
    ['K8S_POD_NAME', name],
  ],
  capabilityArgs: { 'io.kubernetes.cri.pod-annotations': annotations },
  result: {
    interfaces: [{ name: 'cni0' }, { name: 'eth0', sandbox: `/var/run/netns/cni-${ip}` }],
    ips: [{ address: `${ip}/24`, gateway: '10.42.0.1' }],
  },
})

/** Reads a cache with these files. `sent`: what left the node. */
async function read(files: Record<string, { ageSeconds: number; content: object }>) {
  const node = localNode()
  onTestFinished(node.remove)
  const cache = join(node.varLib, 'cni/results')
  mkdirSync(cache, { recursive: true })
  for (const [name, { ageSeconds, content }] of Object.entries(files)) {
    writeFileSync(join(cache, name), JSON.stringify(content))
    utimesSync(join(cache, name), 0, Date.now() / 1000 - ageSeconds)
  }
  let sent = ''
  async function run(command) {
    const ended = await node.run(command)
    sent = ended.stdout + ended.stderr
    return ended
  }
  return { attachments: await readAttachments({ ...node, run }), sent }
}

test('the probe tries a pod at its newest address, and from its newest namespace', async () => {
  const facts = someFacts()
  const { attachments } = await read({
    'a-new-eth0': { ageSeconds: 1, content: entry('web-0', '10.52.0.9') },
    'b-leaked-eth0': { ageSeconds: 60, content: entry('web-0', '10.42.0.5') },
    'cni-loopback-new-lo': { ageSeconds: 0, content: entry('web-0', '127.0.0.1') },
    'c-of-last-week-eth0': { ageSeconds: 600_000, content: entry('other', '10.42.0.6') },
  })
  expect([...attachments.keys()]).toEqual(['shop/web-0'])
  const pairs = [pair('shop/web-1', 'shop/web-0', 8080), pair('shop/web-0', 'shop/web-1', 8080)]
  const targets = locate(pairs, withAttachments(facts, new Map([['s1', attachments]])))
  expect(targets.get('s2')).toMatchObject([{ address: '10.52.0.9' }])
  expect(targets.get('s1')).toMatchObject([{ address: '10.42.1.5', netns: '/var/run/netns/cni-10.52.0.9' }])
})

test("a pod's annotations do not leave the node, and can't lead the probe elsewhere", async () => {
  const forged = { address: '192.0.2.1', sandbox: '/proc/1/ns/net', result: '{', 'a"result': 'hunter2' }
  const { attachments, sent } = await read({ 'a-eth0': { ageSeconds: 1, content: entry('u', '10.52.0.9', forged) } })
  expect([...attachments]).toEqual([['shop/u', { ip: '10.52.0.9', netns: '/var/run/netns/cni-10.52.0.9' }]])
  expect(sent).not.toContain('hunter2')
})
