// A runbook of one step: migrate run --runbook ./sysctl.ts
import { defineRunbook, phase, step } from 'cni-migrate'

const key = 'net.ipv4.tcp_keepalive_time'

const keepalive = step({
  id: 'keepalive',
  title: 'Send TCP keepalives after ten minutes',
  on: 'nodes',
  read: async ({ $ }) => Number(await $`sysctl -n ${key}`.text()),
  isDone: (seconds) => seconds === 600,
  apply: ({ $ }) => $`sysctl -w ${key}=600`,
  undo: ({ $ }, before) => $`sysctl -w ${key}=${before}`,
})

export default defineRunbook({
  name: 'keepalive',
  description: 'Notice dead TCP peers sooner, until the next boot',
  phases: () => [phase('kernel', 'Kernel', [keepalive])],
})
