// The shortest runbook: one change, which takes as long as the simulated cluster says.
import { defineRunbook, phase, step } from 'cni-migrate'

const change = step({
  id: 'switch',
  title: 'Switch to the new network',
  on: 'nodes',
  read: async ({ $ }) => (await $`test -e /run/mark-switch`.nothrow()).ok,
  isDone: (isThere) => isThere,
  apply: ({ $ }) => $`touch /run/mark-switch`,
  undo: ({ $ }) => $`rm -f /run/mark-switch`,
})

export default defineRunbook({
  name: 'one-change',
  description: 'Stands for a move',
  phases: () => [phase('move', 'Move', [change])],
})
