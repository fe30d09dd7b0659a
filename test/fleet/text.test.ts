import { expect, test } from 'vitest'
import { fleetPage } from '../../src/fleet/page.ts'
import { planText, statusText } from '../../src/fleet/text.ts'
import { someStatus } from './support/some-status.ts'

const status = someStatus(500)

test('hundreds of clusters fit 80 columns and a page of text, with those first that may be down', () => {
  for (const text of [planText(status, 80), statusText(status, 80, false)]) {
    const lines = text.split('\n')
    expect(lines.filter((line) => line.length > 80)).toEqual([])
    expect(lines.length).toBeLessThan(60)
    expect(text).toContain('Held (stopped by a problem): 4 clusters\n  shop-32 (lost-node, run begun)')
  }
  expect(planText(status, 80)).toContain('only here: cilium-beside: + MTU: 1420')
})

test('what a node says is text in the page', () => {
  expect(fleetPage(status)).toContain('&lt;script&gt;alert(1)')
})
