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

test('the help marks the runbooks that no test names on a real K3s', async () => {
  const real = globSync('{test/**/*.real.test.ts,bench/gate/**/*.ts}').map((file) => readFileSync(file, 'utf8'))
  // An inventory chooses these, so a test need not name them.
  const chosen = ['k3s-flannel-to-cilium', 'k3s-flannel-to-cilium-in-place', 'your-cilium']
  const simulated = runbooks
    .map(({ name }) => name)
    .filter((name) => !chosen.includes(name) && !real.some((text) => text.includes(name)))
  let help = ''
  const plan = (await rootCommand([])).commands.find((one) => one.name() === 'plan')
  plan.configureOutput({ writeOut: (text) => (help += text) }).outputHelp()
  const marked = help
    .split('\nRunbooks:\n')[1]
    .split(/\n(?= {2}\S)/)
    .filter((row) => /Tested\s+only\s+on\s+simulated/.test(row))
  expect(marked.map((row) => row.trim().split(' ')[0])).toEqual(simulated)
})
