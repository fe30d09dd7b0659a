import { readFileSync } from 'node:fs'
import type { Node } from '../../../src/access/ssh/node.ts'
import { collect } from '../../../src/collect/collect.ts'
import { nodeFamilies } from '../../../src/collect/families.ts'
import { framed as framedAnswer } from '../../collect/sections.ts'

/** What a K3s server said to the script that asks for everything (collect/collect.machine.test.ts has the server). */
export const recorded = readFileSync(new URL('../corpus/node-answer.txt', import.meta.url), 'utf8')

interface Section {
  name: string
  bytes: Buffer
  code: number
}

const text = Buffer.from(recorded, 'base64').toString('latin1')
const parts = text.split(text.slice(0, 36)).slice(1, -1)

export const recordedSections = parts.flatMap((part, at): Section[] => {
  const [name = ''] = part.split('\n', 1)
  const bytes = Buffer.from(part.slice(name.length + 1), 'latin1')
  return at % 2 === 0 ? [{ name, bytes, code: Number.parseInt(parts[at + 1] ?? '', 10) }] : []
})

export const framed = (list: readonly Section[]): string =>
  framedAnswer(list.map(({ name, bytes, code }) => [name, bytes, code]))

const said = (stdout: string): Node => ({
  name: 'k1',
  run: async () => ({ kind: 'exited', code: 0, stdout, stderr: '', durationMs: 1 }),
  connect: () => Promise.reject(new Error('not used')),
  reconnect: () => Promise.resolve(),
})
const clock = { nowMs: Date.now, sleep: () => Promise.resolve() }

/** All facts that a node's answer has. */
export const readAnswer = (stdout: string) => collect(said(stdout), nodeFamilies, { address: '10.99.0.11', clock })
