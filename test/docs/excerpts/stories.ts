/** The simulated runs that the manual quotes. CONTRIBUTING.md#output-in-the-manual says how to add one. */
import {
  firstLines,
  firstParagraph,
  firstQuestion,
  lastLines,
  lastMessage,
  lastParagraph,
  type ManualStory,
} from './play.ts'

export const stories: Record<string, ManualStory> = {
  move: {
    servers: 1,
    events: [
      { run: 'migrate preflight', excerpts: { preflight: lastLines(3) } },
      { run: 'migrate plan -o plan.json', excerpts: { plan: firstParagraph } },
      {
        run: 'migrate run plan.json --until trial',
        exits: 4,
        excerpts: { 'first-question': firstQuestion, trial: lastMessage },
      },
      { run: 'migrate verify', excerpts: { verify: firstLines(1) } },
      { run: 'migrate status', excerpts: { 'status-in-trial': firstParagraph } },
      { run: 'migrate rollback --to before-switch', excerpts: { 'switched-back': lastParagraph } },
      { run: 'migrate resume --until trial', exits: 4 },
      { run: 'migrate resume', excerpts: { 'commit-question': firstQuestion, finished: lastParagraph } },
      { run: 'migrate rollback' },
    ],
  },
  'after-the-move': {
    servers: 1,
    events: [
      'run',
      (site) => {
        site.inventory = { ...site.inventory, cilium: { ...site.inventory.cilium, hubble: true } }
      },
      { run: 'migrate plan -o plan.json', excerpts: { 'value-plan': firstParagraph } },
      { run: 'migrate run plan.json' },
    ],
  },
}
