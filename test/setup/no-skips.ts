import type { Reporter, TestModule } from 'vitest/node'

/** Fails a run that would pass with a skipped test. */
export default class NoSkips implements Reporter {
  onTestRunEnd(files: readonly TestModule[], _errors: unknown, ending: string): void {
    if (ending !== 'passed') return
    for (const test of files.flatMap((file) => [...file.children.allTests('skipped')])) {
      console.error(`Skipped, which counts as failed: ${test.module.relativeModuleId} > ${test.fullName}`)
      process.exitCode = 1
    }
  }
}
