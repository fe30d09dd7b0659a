// A move in small: a record, a backup, two changes, a trial and a commit. Each change leaves a mark on its nodes.
import { check, defineRunbook, phase, step } from 'cni-migrate'
import { builtin } from 'cni-migrate/steps'

const change = (id, title) =>
  step({
    id,
    title,
    on: 'nodes',
    read: async ({ $ }) => (await $`test -e /run/mark-${id}`.nothrow()).ok,
    isDone: (isThere) => isThere,
    apply: ({ $ }) => $`touch /run/mark-${id}`,
    undo: ({ $ }) => $`rm -f /run/mark-${id}`,
  })

export default defineRunbook({
  name: 'short-move',
  description: 'Stands for a move',
  phases: () => [
    phase('move', 'Move', [
      builtin('evidence-before'),
      builtin('backup'),
      change('prepare', 'Prepare the new network'),
      change('switch', 'Switch to it'),
      check({ id: 'trial', title: 'The new network works', passes: ({ $ }) => $`test -e /run/mark-switch` }),
      change('commit', 'Remove the old network'),
    ]),
  ],
})
