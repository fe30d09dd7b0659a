/**
 * Checks the nodes' program: golangci-lint, its tests under the race detector, and its digests.
 * With `arm64`: only the tests that need no kernel, built for that CPU and emulated by qemu-user.
 */
import { dirname } from 'node:path'
import { architectures, compile, goEnvironment, programDigests, sourceFolder } from '../src/access/program/builds.ts'
import { findGo } from '../src/access/program/toolchain.ts'
import { runInTerminal } from '../src/base/program.ts'
import { exitWithReason } from './setup/prepare.ts'
import { probeMachine } from './setup/probe.ts'

const isEmulated = process.argv[2] === 'arm64'
// Without root, Go would skip the tests that need a kernel.
if (!isEmulated) await probeMachine().catch(exitWithReason)

const go = await findGo(console.log)
const env = { ...goEnvironment, PATH: `${dirname(go)}:${process.env.PATH}` }
const failed: string[] = []
async function check(command: string, more = {}): Promise<void> {
  console.log(`go ${command}`)
  if (
    (await runInTerminal([go, '-C', sourceFolder(), ...command.split(' ')], { ...env, GOOS: 'linux', ...more })) !== 0
  )
    failed.push(`go ${command}`)
}
if (isEmulated) {
  await check('test -short -exec qemu-aarch64 ./...', { GOARCH: 'arm64' })
} else {
  for (const one of architectures)
    if ((await compile(one, console.log)) !== programDigests[one]) failed.push(`the digest for ${one}: npm run program`)
  // Built by this release of Go. It refuses code for a later one than its own, and conda-forge's build lags behind.
  await check('tool -modfile=tools/go.mod golangci-lint run')
  const withFaults = 'TestNoRequestReportsASuccess|TestTheBuiltProgram'
  await check(`test -race -timeout=1h -skip ${withFaults} ./...`, { CGO_ENABLED: '1' })
  // They build the program themselves, which neither the race detector nor Go's cache of results would see. They need two minutes
  // of a core, and get only what the other tests leave.
  await check(`test -count=1 -timeout=1h -run ${withFaults} ./internal/faulttest`)
}
for (const what of failed) console.error(`Failed: ${what}`)
process.exitCode = failed.length
