import { globSync } from 'node:fs'
import { run, runInTerminal } from '../src/base/program.ts'
import { canRunNodes, installMissing } from '../src/lab/host.ts'

/** Checks every shell script. The settings are in .shellcheckrc. */
async function check(): Promise<number> {
  const files = globSync('{src,test,packaging,standin}/**/*.sh')
  // Two at a time, because shellcheck uses one core.
  const halves = [0, 1].map((half) => files.filter((_file, index) => index % 2 === half))
  return Math.max(...(await Promise.all(halves.map((half) => runInTerminal(['shellcheck', ...half])))))
}

const isMissing = async (program: string) => (await run([program, '--version'])).code === 127

if ((await isMissing('shellcheck')) && canRunNodes() && !(await isMissing('apt-get')))
  await installMissing([['shellcheck', '/usr/bin/shellcheck']], 'it checks the shell scripts', console.log)
if (await isMissing('shellcheck')) {
  console.error('shellcheck is missing. Install it: brew install shellcheck, or sudo apt-get install shellcheck')
  process.exitCode = 1
} else process.exitCode = await check()
