/** Vitest runs this before any test with nodes, also when one file is run by hand. It installs no package. */
import type { TestProject } from 'vitest/node'
import { InputError } from '../../src/base/errors.ts'
import { ensureRootfs } from '../../src/lab/rootfs.ts'
import { buildProgram } from '../support/program.ts'
import { buildWithRaceDetector } from '../support/race-detector.ts'
import { neededChanges } from './needs.ts'
import { exitWithReason } from './prepare.ts'
import { probeMachine } from './probe.ts'

async function requirePrepared(): Promise<void> {
  await probeMachine()
  const changes = neededChanges().map(({ what }) => what)
  if (changes.length > 0)
    throw new InputError(`this machine is not prepared. Still to do: ${changes.join('; ')}`, {
      next: 'This prepares it, and runs the files that you name: npm run test:nodes -- FILE',
    })
}

export default async function setup({ name }: TestProject): Promise<void> {
  await requirePrepared().catch(exitWithReason)
  // Here, because no test's time limit has room for a build.
  await Promise.all([buildProgram(), name === 'machine' ? buildWithRaceDetector() : ensureRootfs(console.log)])
}
