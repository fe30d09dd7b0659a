import { expect, test } from 'vitest'
import { playCase } from './sick/judge.ts'
import { mistakes } from './sick/mistakes.ts'

test.each(mistakes)('every property holds, and $breaks breaks if $what', async ({ alter, shownBy, breaks }) => {
  const { broken, told } = await playCase(shownBy)
  expect(broken, told.join('\n')).toEqual({})
  expect(Object.keys((await playCase(shownBy, alter)).broken)).toContain(breaks)
})
