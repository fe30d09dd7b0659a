/** The simulated runs that the manual quotes. CONTRIBUTING.md#output-in-the-manual says how to add one. */
import { lastLines, type ManualStory } from './play.ts'

export const stories: Record<string, ManualStory> = {
  move: {
    servers: 1,
    events: [
      { run: 'migrate preflight', excerpts: { preflight: lastLines(3) } },
      { run: 'migrate plan -o plan.json' },
      { run: 'migrate run plan.json --until trial', exits: 4 },
      { run: 'migrate status' },
      { run: 'migrate verify' },
      { run: 'migrate rollback --to before-switch' },
      { run: 'migrate resume --until trial', exits: 4 },
      { run: 'migrate resume' },
      { run: 'migrate verify' },
      { run: 'migrate rollback' },
    ],
  },
}
