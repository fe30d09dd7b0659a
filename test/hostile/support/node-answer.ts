import { readFileSync } from 'node:fs'
import type { Node } from '../../../src/access/ssh/node.ts'
import { collect } from '../../../src/cluster/collect/collect.ts'
import { nodeFamilies } from '../../../src/cluster/collect/schema.ts'

/** What a K3s server said to the script that asks for everything (collect/collect.machine.test.ts has the server). */
export const recorded = readFileSync(new URL('../corpus/node-answer.txt', import.meta.url), 'utf8')

interface Section {
  name: string
  bytes: Buffer
  tail: string
}

export const recordedSections = recorded
  .split(/^@@ /m)
  .slice(1)
  .map((part): Section => {
    const [, name = '', base64 = '', tail = ''] = /^(.*)\n([\s\S]*?)(@= \d+\n[\s\S]*)$/.exec(part) ?? []
    return { name, bytes: Buffer.from(base64, 'base64'), tail }
  })

export const framed = (list: readonly Section[]): string =>
  list.map(({ name, bytes, tail }) => `@@ ${name}\n${bytes.toString('base64')}\n${tail}`).join('')

const said = (stdout: string): Node => ({
  name: 'k1',
  run: async () => ({ kind: 'exited', code: 0, stdout, stderr: '', durationMs: 1 }),
  connect: () => Promise.reject(new Error('not used')),
  reconnect: () => Promise.resolve(),
})
const clock = { nowMs: Date.now, sleep: () => Promise.resolve() }

/** All facts that a node's answer has. */
export const readAnswer = (stdout: string) =>
  collect(said(stdout), nodeFamilies, { address: '10.99.0.11', nodeNames: ['localhost'], clock })
