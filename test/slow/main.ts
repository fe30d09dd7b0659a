/** `npm run test:slow`: runs the core and the other slow tests, and records each result. See docs/testing.md#slow-tests. */
import { Command, Option } from 'commander'
import { duration } from '../../src/base/duration.ts'
import { InputError } from '../../src/base/errors.ts'
import { toolVersion } from '../../src/base/version.ts'
import { labNameOf, stateOf } from '../core/kept-cluster.ts'
import { exitWithReason, prepareMachine } from '../setup/prepare.ts'
import type { Builds } from './builds.ts'
import { choose, packagesOf, type SlowTest } from './catalog.ts'
import { codeNow, commitNow, commitsSince } from './commits.ts'
import { buildsOfRealTests } from './read-builds.ts'
import { readRecord, recordFile, type Wanted, whyDue, writeEntry } from './record.ts'
import { type Ran, runTest } from './run.ts'

interface Options {
  list?: true
  due?: true
  since?: string
  cannotRun?: string
  yes?: true
}

/** Prints each test's last result, and returns how many tests are due. */
function list(tests: readonly SlowTest[], wanted: Wanted): number {
  const record = readRecord(recordFile)
  const width = Math.max(...tests.map(({ name }) => name.length))
  for (const { name } of tests) {
    const entry = record[name]
    const when = entry ? `${entry.startedAt.slice(0, 10)} ${entry.commit} ${duration(entry.tookMs)}` : ''
    console.log(`${name.padEnd(width)}  ${when.padEnd(31)}  ${whyDue(entry, wanted) ?? 'passed'}`)
    for (const title of entry?.skipped ?? []) console.log(`  skipped: ${title}`)
  }
  return tests.filter(({ name }) => whyDue(record[name], wanted) !== undefined).length
}

/** Records each test as it ends, and goes on after a failure. Returns whether all passed. */
async function recordEach(
  tests: readonly SlowTest[],
  run: (test: SlowTest) => Promise<Ran>,
  builds?: Builds,
): Promise<boolean> {
  let isInterrupted = false
  process.once('SIGINT', () => {
    isInterrupted = true
  })
  let havePassed = true
  const stuck = new Set<string>()
  for (const [index, test] of tests.entries()) {
    if (test.kind === 'core' && stuck.has(test.story)) continue
    console.log(`\n== ${test.name} (${index + 1} of ${tests.length})`)
    const started = new Date()
    const tested = { commit: await commitNow(), release: toolVersion(), startedAt: started.toISOString() }
    const code = test.kind === 'core' && { code: await codeNow() }
    const { preparedMs = 0, ...outcome } = await run(test)
    // Ctrl-C says nothing about the test, so its last result stays.
    if (isInterrupted) return false
    const on = builds && test.kind !== 'drill' && { builds }
    const tookMs = Date.now() - started.getTime() - preparedMs
    writeEntry(recordFile, test.name, { ...outcome, ...tested, ...code, ...on, tookMs })
    havePassed &&= outcome.result === 'passed'
    // The next part would replace the cluster, and with it all that shows why this one failed.
    if (test.kind === 'core' && outcome.result === 'failed' && stateOf(test.story) === undefined) {
      stuck.add(test.story)
      console.log(`The story stops here. To look at its cluster: migrate lab shell --name ${labNameOf(test.story)}`)
    }
  }
  return havePassed
}

async function main(words: string[], { since, cannotRun, ...options }: Options): Promise<boolean> {
  const wanted = {
    release: toolVersion(),
    code: await codeNow(),
    ...(since !== undefined && { commits: await commitsSince(since) }),
  }
  const record = readRecord(recordFile)
  const tests = choose(words).filter(({ name }) => !options.due || whyDue(record[name], wanted) !== undefined)
  if (options.list) {
    const due = list(tests, wanted)
    console.log(`\nDue: ${due} of ${choose(words).length}.`)
    return due === 0
  }
  if (tests.length === 0) throw new InputError('no test ran, because none is due')
  if (cannotRun !== undefined) {
    if (words.length === 0 || cannotRun.trim() === '') throw new InputError('--cannot-run needs a reason and a test')
    await recordEach(tests, async () => ({ result: 'not run', reason: cannotRun }))
    list(tests, wanted)
    return false
  }
  const needsBuilds = tests.some(({ kind }) => kind !== 'drill')
  if (needsBuilds && !process.env.REAL_K3S)
    throw new InputError('no test ran: only drills run without REAL_K3S', {
      next: 'Set it as docs/testing.md#a-real-k3s says, or run only the drills: npm run test:slow -- drill',
    })
  await prepareMachine({ yes: options.yes === true, packages: packagesOf(tests) })
  const builds = needsBuilds ? await buildsOfRealTests() : undefined
  const first = since ?? (await commitNow()).replace('-dirty', '')
  const havePassed = await recordEach(tests, runTest, builds)
  console.log()
  list(tests, wanted)
  const rest = options.due && since === undefined ? ['--due'] : ['--since', first]
  if (!havePassed) console.log(`\nTo run what has not passed: npm run test:slow -- ${[...words, ...rest].join(' ')}`)
  return havePassed
}

const command = new Command('npm run test:slow --')
  .argument(
    '[tests...]',
    'names, such as real/restore, stories, such as core/in-place, or kinds: core, gate, real, drill (default: all)',
  )
  .option('--list', 'show the last results, and exit with 1 if a test is due')
  .option('--due', 'only the tests that have not passed in this release')
  .addOption(new Option('--since <commit>', 'only the tests that have not passed since then').implies({ due: true }))
  .addOption(
    new Option('--cannot-run <reason>', "record why this machine can't run them; a failure stays one").conflicts(
      'list',
    ),
  )
  .option('--yes', 'install and change what the tests need without asking')
  .parse()

process.exitCode = (await main(command.args, command.opts<Options>()).catch(exitWithReason)) ? 0 : 1
