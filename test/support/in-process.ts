import { vi } from 'vitest'
import { migrate } from '../../src/cli/root-command.ts'

/** Runs a command line in the test's process. A new process would take longer to load the code than to run it. */
export async function migrateInProcess(args: readonly string[], cwd = process.cwd()) {
  const printed = { stdout: '', stderr: '' }
  const spies = (['stdout', 'stderr'] as const).map((name) =>
    vi.spyOn(process[name], 'write').mockImplementation((text) => {
      printed[name] += String(text)
      return true
    }),
  )
  const before = { cwd: process.cwd(), exitCode: process.exitCode }
  process.chdir(cwd)
  process.exitCode = undefined
  try {
    const status = await migrate(args)
    return { status, ...printed }
  } finally {
    for (const spy of spies) spy.mockRestore()
    process.chdir(before.cwd)
    process.exitCode = before.exitCode
  }
}
