/** `npx node test/simulator/edits/seeds.ts 1 500` plays more. */
import { expect, test } from 'vitest'
import { variants } from '../support/all-cases.ts'
import { blindMs, Story, siteAt, storyOf } from './edits/story.ts'

// The first three have each found a fault.
test.each([79, 97, 403, ...variants(1, 2, 3)])(
  'story %d: no edit comes to harm, and one yes leads to flannel',
  async (seed) => {
    const { faults, told } = await storyOf(seed)
    expect(faults, told.join('\n')).toEqual([])
  },
)

test.each(['puts a newer K3s on the disk', 'edits the Corefile', 'sets a Helm value'])(
  'without the rules, the judge finds the harm if the owner %s',
  async (edit) => {
    const story = new Story(await siteAt('1 trial'))
    story.site.mistake = { context: ({ checkWayForward: _, checkStep: _step, ...context }) => context }
    story.site.operator = { ...story.site.operator, drift: async () => 'accept' }
    await story.type('resume --until trial-holds')
    story.edit(edit)
    await story.site.simulation.idle(blindMs)
    await story.type('resume')
    expect(story.faults, story.told.join('\n')).toEqual([`the run has ignored that the owner ${edit}`])
  },
)
