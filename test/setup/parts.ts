/**
 * What the two test commands run. `.ci/run` runs both at once, and `npm test` with a niceness of 4.
 * Tests with nodes wait much, and in real time, so they have the highest priority. What only computes gets the CPU that they
 * leave, and simulated runs come last, because no clock matters to them.
 */
import { globSync } from 'node:fs'
import { type Part, vitest } from './lanes.ts'

const nice = (by: number, part: Part): Part => ({ ...part, argv: ['nice', '-n', `${by}`, ...part.argv] })

export const anywhere: Part[][] = [
  [{ title: 'format, lint and types', argv: ['npm', 'run', '-s', 'lint'] }],
  [
    { title: 'unit and integration tests', argv: vitest('unit', 'integration') },
    nice(12, { title: 'simulated moves', argv: vitest('simulator') }),
  ],
]

export const withNodes: Part[][] = [
  // The stand-in bears a busy machine better. When it has finished, only the lowest priorities are left.
  [
    { title: 'the whole move on the stand-in', argv: vitest('lab') },
    { title: 'namespaces, SSH, PostgreSQL and the browser', argv: vitest('machine') },
  ],
  [nice(10, { title: "the nodes' program in Go", argv: ['node', 'test/node-program.ts'] })],
  [
    nice(13, {
      title: 'shellcheck',
      argv: ['shellcheck', '.ci/run', ...globSync('{src,test,packaging,standin}/**/*.sh')],
    }),
    // One process, so that each scenario is prepared once.
    nice(13, { title: 'long simulated campaigns', argv: [...vitest('campaign', 'memory'), '--maxWorkers=1'] }),
  ],
]
