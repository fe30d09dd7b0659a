import { expect, test } from 'vitest'
import { outagesOf } from '../../../src/evidence/outages/outages.ts'
import { withoutReplaced } from '../../../src/evidence/outages/replaced.ts'
import { parseAttempts } from '../../../src/traffic/probes/attempts.ts'

const beganMs = 1_795_245_158_000
const web = { namespace: 'shop', name: 'web', startedMs: beganMs - 60_000 }
/** It is interrupted for a second, and later answers no more. */
const results = (to: string) =>
  [...'..xx..xxxxxxxx']
    .map((letter, at) => `shop/client>${to}:80\t${beganMs + at * 500}\t1\t${letter === '.' ? 'ok' : 'timeout'}\t\t\n`)
    .join('')

test.each([
  ['a pod that still runs', 'shop/web', [web], 1],
  ['a pod that was deleted', 'shop/web', [], 0],
  ['a pod that is ending', 'shop/web', [{ ...web, terminating: true }], 0],
  ['a pod that came back under its name', 'shop/web', [{ ...web, startedMs: beganMs + 5_000 }], 0],
  ['a Service', 'service:shop/web', [], 1],
])('silence of %s', (_, to, pods, failing) => {
  const { attempts, broken } = parseAttempts(withoutReplaced(results(to), { pods }))
  const pairs = outagesOf(attempts)
  expect({ broken, failing: pairs.filter(({ outages }) => outages.at(-1).endMs === null).length }).toEqual({
    broken: 0,
    failing,
  })
  expect(pairs[0].outages[0].lengthMs).toBe(1_000)
})
