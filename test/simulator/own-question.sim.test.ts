/** A user's step before the switch, in a run with a values file, as docs/library.md shows it. */
import { expect, test } from 'vitest'
import { runbooks, step } from '../../src/index.ts'
import { screenOf } from '../docs/excerpts/screen.ts'
import { flannelSite } from './sick/sites.ts'
import { Story } from './sick/story.ts'

test('it runs after the question of each switch, and its runbook still serves the moved cluster', async () => {
  let isAnnounced = false
  const announce = step({
    id: 'announce',
    title: 'Tell the users',
    on: 'cluster',
    read: () => isAnnounced,
    isDone: (state) => state,
    apply: () => (isAnnounced = true),
    undo: () => (isAnnounced = false),
  })
  const story = new Story(flannelSite(1, false))
  const { site } = story
  const want = (values: object) => {
    const wanted = { file: 'values.yaml', values, lines: {}, release: {} }
    site.inventory = { ...site.inventory, cilium: { ...site.inventory.cilium, wanted } }
  }
  site.own = { file: '/ours.ts', texts: {}, runbook: runbooks['your-cilium'].insertBefore('switch', announce) }
  want({ hubble: { enabled: true } })
  const inOrder =
    /^Step \d+ of \d+: Switch all nodes.*?Tell the users.*?^\? Run this step.*?\] announce: [^?]*\] switch: /ms

  expect((await screenOf(story, 'run --until trial')).text).toMatch(inOrder)
  await screenOf(story, 'rollback --to before-switch')
  expect(isAnnounced).toBe(false)
  const { text, exitCode } = await screenOf(story, 'resume')
  expect(text).toMatch(inOrder)
  expect([exitCode, isAnnounced]).toEqual([0, true])
  expect(text).toMatch(/^ {2}firewall rules +those for flannel's UDP port 8472/m)

  want({ hubble: { enabled: false } })
  const ids = (await site.plan()).plan.steps.map(({ stepId }) => stepId)
  expect(ids.filter((id) => /^(announce|switch)$|-values$/.test(id))).toEqual([expect.stringMatching(/-values$/)])
})
