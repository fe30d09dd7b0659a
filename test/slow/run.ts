/** Runs one slow test in this terminal, and says how it ended. */
import { existsSync, mkdtempDisposableSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { z } from 'zod'
import { runInTerminal } from '../../src/base/program.ts'
import { root, type SlowTest } from './catalog.ts'
import type { Outcome } from './record.ts'

const caseSchema = z.object({
  fullName: z.string(),
  status: z.string(),
  meta: z.object({ preparedMs: z.number().optional() }).optional(),
})
const reportSchema = z.object({ testResults: z.array(z.object({ assertionResults: z.array(caseSchema) })) })

/** Judges a run of vitest. Its exit code is not enough: that is 0 also when every case was skipped. */
export function outcomeOf(code: number, cases: readonly z.infer<typeof caseSchema>[]): Outcome {
  if (code !== 0) {
    const failed = cases.find(({ status }) => status === 'failed')
    return { result: 'failed', reason: failed?.fullName ?? `vitest exited with ${code} before or after the cases` }
  }
  const skipped = cases.filter(({ status }) => status !== 'passed').map(({ fullName }) => fullName)
  if (skipped.length === cases.length) return { result: 'not run', reason: 'every case was skipped' }
  return { result: 'passed', ...(skipped.length > 0 && { skipped }) }
}

/** `preparedMs`: how long a part of the core took to bring its cluster to the state that it begins from. */
export type Ran = Outcome & { preparedMs?: number | undefined }

async function runFile(test: Extract<SlowTest, { file: string }>): Promise<Ran> {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'slow-test-'))
  const report = join(folder.path, 'report.json')
  const reporters = ['--reporter=verbose', '--reporter=json', `--outputFile.json=${report}`]
  const project = test.kind === 'drill' ? 'drill' : 'real'
  const code = await runInTerminal(['vitest', 'run', '--root', root, '--project', project, ...reporters, test.file], {
    // A drill stays on the stand-in when the same command runs real tests too.
    ...(test.kind === 'drill' && { REAL_K3S: undefined }),
    ...(test.kind === 'core' && { CORE_PART: test.part }),
  })
  const files = existsSync(report) ? reportSchema.parse(JSON.parse(readFileSync(report, 'utf8'))).testResults : []
  const cases = files.flatMap(({ assertionResults }) => assertionResults)
  return { ...outcomeOf(code, cases), preparedMs: cases[0]?.meta?.preparedMs }
}

async function runGate(options: readonly string[]): Promise<Outcome> {
  const builds = [
    'k3s',
    'cilium',
    'images',
    'chart',
    'next-images',
    'next-chart',
    'cilium-cli',
    'flux',
    'add-ons',
  ].flatMap((option) => {
    const value = process.env[`REAL_${option.toUpperCase().replace('-', '_')}`]
    return value ? [`--${option}`, value] : []
  })
  const code = await runInTerminal([process.execPath, join(root, 'bench/gate/main.ts'), ...builds, ...options])
  return code === 0 ? { result: 'passed' } : { result: 'failed', reason: `the gate exited with ${code}` }
}

export const runTest = (test: SlowTest): Promise<Ran> => (test.kind === 'gate' ? runGate(test.options) : runFile(test))
