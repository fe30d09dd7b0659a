/** What the two test commands run. */
import { globSync } from 'node:fs'
import { type Part, vitest } from './lanes.ts'

export const anywhere: Part[][] = [
  [{ title: 'format, lint and types', argv: ['npm', 'run', '-s', 'lint'] }],
  [{ title: 'unit tests, integration tests and simulated moves', argv: vitest('unit', 'integration', 'simulator') }],
]

/** Tests with nodes wait much, and in real time. What only computes gets the CPU that they leave. */
const whenIdle = (part: Part): Part => ({ ...part, argv: ['nice', '-n', '19', ...part.argv] })

export const withNodes: Part[][] = [
  [
    { title: 'namespaces, SSH, PostgreSQL and the browser', argv: vitest('machine') },
    { title: 'the whole move on the stand-in', argv: vitest('lab') },
  ],
  [
    whenIdle({
      title: 'shellcheck',
      argv: ['shellcheck', '.ci/run', ...globSync('{src,test,packaging,standin}/**/*.sh')],
    }),
    whenIdle({ title: "the nodes' program in Go", argv: ['node', 'test/node-program.ts'] }),
  ],
  [whenIdle({ title: 'long simulated campaigns', argv: vitest('campaign', 'memory') })],
]
