import { expect, test } from 'vitest'
import { UnreachableError } from '../../../src/access/ssh/errors.ts'
import { leftByRun } from '../../../src/evidence/diagnosis/left-by-run.ts'
import { leftText } from '../../../src/report/left-text.ts'
import { readLeft, wasInterrupted } from '../../../src/run/left-now.ts'

const object = (name: string, more: object) => ({ namespace: 'shop', name, ...more })

test("names stopped agents, and only the Services and suspended objects with a run's mark", () => {
  const left = leftByRun({
    nodes: {
      a1: { guards: { runs: ['r'], holdsAgent: true } },
      a2: { guards: { runs: ['r'], holdsAgent: false } },
      a3: {},
    },
    kube: {
      services: [
        object('web', { publishesUnready: 'ours' }),
        object('db', { publishesUnready: 'theirs' }),
        object('api', {}),
      ],
      flux: [
        object('apps', { kind: 'Kustomization', suspended: true, ours: true }),
        object('theirs', { kind: 'Kustomization', suspended: true, ours: false }),
      ],
      cronJobs: [
        object('sum', { suspended: true, ours: true }),
        object('test', { suspended: true, ours: true, byTest: true }),
      ],
    },
  })
  expect(leftText(left, { colour: false, width: 300 })).toEqual([
    'Problems that an unfinished run has left behind (4)',
    expect.stringContaining(
      "  - A guard (migrate's safety timer) has stopped Cilium's agent on a1, and keeps it stopped.",
    ),
    '    To fix it: migrate resume',
    '  - Service shop/web still sends clients to pods that are not ready',
    `    To fix it: kubectl -n shop patch service web --type merge -p '{"metadata":{"annotations":{"cni-migrate.io/publishes-unready":null}},"spec":{"publishNotReadyAddresses":null}}'`,
    '  - Kustomization shop/apps stays suspended until the run ends or is rolled back',
    '  - CronJob shop/sum stays suspended until the run ends or is rolled back',
    '    To fix it: migrate resume',
    '',
  ])
})

test.each([
  ['done', 'none', false],
  ['in-doubt', 'none', true],
  ['failed', 'none', true],
  ['failed', 'undone', false],
  ['done', 'in-doubt', true],
])('status looks at the cluster after a task that is %s, with the undo %s: %s', (outcome, undo, looks) => {
  const steps = new Map([['x', { tasks: new Map([['a1', { intents: [{ outcome, undo }] }]]) }]])
  expect(wasInterrupted({ finished: null, isTakenOver: false, steps })).toBe(looks)
})

test('nodes and an API that fail or hang are named as unread', async () => {
  const over = new AbortController()
  const hang = () => new Promise(() => {})
  const get = (name: string) => ({
    name,
    run: name === 'a1' ? hang : () => Promise.reject(new UnreachableError('down')),
  })
  const reading = readLeft(
    { nodes: { names: ['a1', 'a2'], get }, kube: new Proxy({}, { get: () => hang }) },
    over.signal,
  )
  over.abort()
  expect(await reading).toEqual({ left: [], unread: ['a1', 'a2', 'the API'] })
})
