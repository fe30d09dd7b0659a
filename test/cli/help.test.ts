import { globSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { rootCommand } from '../../src/cli/root-command.ts'
import runbooks from '../../src/cli/runbooks.json' with { type: 'json' }

test.each([[[]], [['completion']]])('the help has every command in one of four groups (%j)', async (args) => {
  const help = (await rootCommand(args)).helpInformation()
  const groups = help
    .split('\n\n')
    .slice(3)
    .map((group) => [group.split('\n')[0], ...group.match(/(?<=^ {2})[a-z]+/gm)].join(' '))
  expect(groups).toEqual([
    'The move: init preflight baseline plan run verify resume rollback',
    'Looking: status report policies diagnose watch',
    'Practising: rehearse lab',
    'More: export approve fleet completion help',
  ])
})

test('the status page names each runbook that no test on a real K3s names', () => {
  const real = globSync('{test/**/*.real.test.ts,bench/gate/**/*.ts}').map((file) => readFileSync(file, 'utf8'))
  // An inventory chooses these, so a test need not name them.
  const chosen = ['k3s-flannel-to-cilium', 'k3s-flannel-to-cilium-in-place', 'your-cilium']
  const simulated = runbooks
    .map(({ name }) => name)
    .filter((name) => !chosen.includes(name) && !real.some((text) => text.includes(name)))
  const [, listed] = /^- the runbooks (.*?)\. /m.exec(readFileSync('docs/status.md', 'utf8'))
  expect(listed.match(/(?<=`)[a-z-]+(?=`)/g)).toEqual(simulated.toSorted())
})
