import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'

/** After a change of the plan, `vitest run --project machine test/docs --update` writes the README's lines again. */
test('the README shows how its example plan begins', async () => {
  const readme = readFileSync('README.md', 'utf8')
  const [, command = ''] = /^npm run -s migrate -- (plan .*)$/m.exec(readme) ?? []
  const printed = execFileSync(process.execPath, ['src/cli/main.js', ...command.split(' ')], { encoding: 'utf8' })

  const summary = /^Plan (\S+) .*\n(?: {2}.*\n)+/m
  const [shown, shownId = ''] = summary.exec(readme) ?? []
  const [now, id = ''] = summary.exec(printed) ?? []
  if (shown === undefined || now === undefined) throw new Error('the README or the command shows no summary of a plan')
  // Each plan has an id of its own.
  await expect(readme.replace(shown, now.replace(id, shownId))).toMatchFileSnapshot('../../README.md')
})
