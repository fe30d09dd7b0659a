import { expect, test } from 'vitest'
import { boxHeight, flowMap } from '../../../src/report/html/flow-map.ts'
import { someFlows } from './report-fixture.ts'

test.each([8, 200])('of %i workloads, the ends of a dropped flow stand out, and no boxes overlap', (workloads) => {
  const { flows } = someFlows(workloads)
  const { boxes } = flowMap(flows)
  const [{ client, server }] = flows.filter(({ state }) => state === 'dropped')
  expect(boxes.filter(({ isBroken }) => isBroken).map(({ name }) => name)).toEqual(
    expect.arrayContaining([client, server]),
  )
  expect(boxes.length).toBeLessThanOrEqual(28)
  const overlaps = (a, b) => a !== b && Math.abs(a.x - b.x) < (a.width + b.width) / 2 && Math.abs(a.y - b.y) < boxHeight
  expect(boxes.filter((a) => boxes.some((b) => overlaps(a, b)))).toEqual([])
})
