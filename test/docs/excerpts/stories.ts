/** The simulated runs that the manual quotes. docs/extending.md#output-in-the-manual says how to add one. */
import {
  firstLines,
  firstParagraph,
  firstQuestion,
  from,
  joined,
  lastLines,
  lastMessage,
  type ManualStory,
} from './play.ts'

const preview = from(/^Rollback of run/, /^resuming run/)
const table = from(/^node +network/)
const step = (id: string) => from(new RegExp(`^\\[\\d+/\\d+] ${id}:`), /^\S/)
/** The message with which a rollback stops, and the table below it. */
const ending = (lines: string[]) =>
  lines.slice(lines.findIndex((line) => line.includes('rollback is not finished')) + 1)

export const stories: Record<string, ManualStory> = {
  move: {
    servers: 1,
    events: [
      { run: 'migrate preflight', excerpts: { preflight: lastLines(3) } },
      { run: 'migrate plan -o plan.json', excerpts: { plan: firstParagraph } },
      {
        run: 'migrate run plan.json --until trial',
        exits: 4,
        excerpts: {
          'first-question': firstQuestion,
          trial: lastMessage,
          'switch-and-trial': joined(step('switch'), lastMessage),
        },
      },
      { run: 'migrate verify', excerpts: { verify: firstLines(1) } },
      { run: 'migrate status', excerpts: { 'status-in-trial': firstParagraph } },
      { run: 'migrate rollback --to before-switch', excerpts: { 'switched-back': from(/^Switched back/) } },
      { run: 'migrate resume --until trial', exits: 4 },
      {
        run: 'migrate resume',
        excerpts: {
          'commit-question': firstQuestion,
          finished: from(/^\[… what was interrupted/),
        },
      },
      { run: 'migrate rollback' },
    ],
  },
  'server-down': {
    servers: 3,
    events: [
      'run',
      'down:s1',
      'wait 60s',
      { run: 'migrate rollback', exits: 4, excerpts: { 'server-down-preview': preview, 'server-down': ending } },
      'heal',
      'agents dial s1',
      'wait 100s',
      'down:a1 for 10s',
      'wait 100s',
      { run: 'migrate status', excerpts: { 'agent-without-flannel': from(/^a1 is not Ready/) } },
      { run: 'migrate rollback', excerpts: { 'rolled-back': table } },
    ],
  },
  'member-cut-off': {
    servers: 3,
    events: [
      'run',
      'etcd-cut-off:s2',
      'wait 60s',
      { run: 'migrate status --nodes', excerpts: { 'status-nodes': from(/^etcd on s2/) } },
      { run: 'migrate rollback', exits: 4, excerpts: { 'member-cut-off': ending } },
      'heal',
      { run: 'migrate rollback' },
    ],
  },
  'agent-trouble': {
    servers: 1,
    events: [
      'run',
      'k3s-fails:a1',
      'down:a2',
      'wait 60s',
      { run: 'migrate rollback', exits: 4, excerpts: { 'agent-trouble': ending } },
      'heal k3s-fails:a1',
      'gone:a2',
      { run: 'migrate rollback' },
    ],
  },
  crash: {
    servers: 1,
    events: [
      'run --until trial',
      { run: 'migrate resume, kill at task.afterApply:commit-servers', exits: 'killed' },
      { run: 'migrate status', excerpts: { 'status-after-crash': firstParagraph } },
      { run: 'migrate resume' },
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
