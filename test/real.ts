/**
 * `npm run test:real`: the tests that need a real K3s and Cilium of their own.
 * REAL_K3S is what `lab up --k3s` takes: a release, or the program with REAL_IMAGES and REAL_CHART. REAL_INVENTORY names the
 * version of Cilium, REAL_INSTALL_SH K3s' installer. Arguments go to vitest: `npm run test:real -- migration`.
 */
import { runInTerminal } from '../src/base/program.ts'

if (process.env.REAL_K3S) {
  process.exitCode = await runInTerminal(['vitest', 'run', '--project', 'real', ...process.argv.slice(2)])
} else console.log('skipped: REAL_K3S is not set. See CONTRIBUTING.md#a-real-k3s')
