/** Makes a test of each part of a story. `CORE_PART` chooses one, which first brings the cluster to the state that it begins from. */
import { test } from 'vitest'
import { find, type Lab } from '../../src/lab/lab.ts'
import { type Operator, operatorOf } from '../lab/support/default-k3s/operator.ts'
import { takeDown } from '../lab/support/fresh-lab.ts'
import { forgetState, labNameOf, noteState, stateOf } from './kept-cluster.ts'
import { type StoryName, stories } from './stories.ts'

export interface Scene {
  lab: Lab
  operator: Operator
}
type Act = (scene: Scene) => Promise<unknown>

interface Telling {
  /** Leaves a new cluster of this name in the state `flannel`. */
  build(name: string): Promise<void>
  /** The shortest way into each other state. */
  ways: Record<string, { from: string; act: Act }>
  /**
   * A part throws if it can't reach its end state. What it only observes on the way is `expect.soft`, so that the story goes on.
   */
  parts: Record<string, Act>
}

export function tell(story: StoryName, { build, ways, parts }: Telling): void {
  const name = labNameOf(story)

  async function change(to: string | undefined, act: Act): Promise<void> {
    const lab = find(name)
    forgetState(story)
    await act({ lab, operator: await operatorOf(lab) })
    if (to !== undefined) noteState(story, to)
  }

  async function begin(): Promise<void> {
    await build(name)
    noteState(story, 'flannel')
  }

  async function bringTo(state: string): Promise<void> {
    if (stateOf(story) === state) return
    if (state === 'flannel') return await begin()
    await bringTo(ways[state].from)
    console.log(`Bringing the cluster to the state "${state}"`)
    await change(state, ways[state].act)
  }

  for (const part of stories[story].parts.filter((one) => one.name === (process.env.CORE_PART ?? one.name)))
    test(part.name, async ({ task }) => {
      if (part.from === undefined) return await begin()
      const beganMs = Date.now()
      await bringTo(part.from)
      task.meta.preparedMs = Date.now() - beganMs
      await change(part.to, parts[part.name])
      if (part.to === undefined && !task.result?.errors?.length) await takeDown(name)
    })
}
