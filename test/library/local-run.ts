/** The engine with a runbook's own steps. Each node is this machine's bash in a folder of its own. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { onTestFinished } from 'vitest'
import { CommandLog, logged } from '../../src/access/ssh/logging.ts'
import { createRedactor } from '../../src/access/ssh/secrets.ts'
import { run } from '../../src/base/program.ts'
import { toolVersion } from '../../src/base/version.ts'
import { plan as makePlan } from '../../src/engine/planner.ts'
import { defineRunbook, phase } from '../../src/index.ts'
import { familyOf, withAnswers } from '../../src/library/answers.ts'
import { askingSteps, forEngine } from '../../src/library/for-engine.ts'
import { storeOf } from '../../src/run/jobs.ts'
import { lockOptions } from '../../src/run/locks.ts'
import { FakeGuards } from '../support/fake-guards.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

export async function localRun(steps, kube = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'own-steps-'))
  const inventory = { ...someInventory, stateDir: join(folder, 'state') }
  const log = new CommandLog(join(folder, 'log'), createRedactor())
  onTestFinished(() => {
    log.close()
    rmSync(folder, { recursive: true })
  })
  const sent = []
  const nodes = {
    get(name) {
      const cwd = join(folder, name)
      mkdirSync(cwd, { recursive: true })
      const node = {
        name,
        async run(command) {
          sent.push(command)
          return { kind: 'exited', durationMs: 0, ...(await run(command.argv, { cwd, stdin: command.stdin })) }
        },
      }
      return logged(node, log)
    },
  }
  // A pause between two looks takes no time, and counts as if it had. Time limits are real.
  let skippedMs = 0
  const clock = {
    nowMs: () => Date.now() + skippedMs,
    async sleep(ms, signal) {
      if (ms <= 1000) skippedMs += ms
      await setTimeout(ms <= 1000 ? 10 : ms, undefined, { signal })
    },
  }
  const guards = new FakeGuards()
  const world = { inventory, nodes, kube, clock, guards }
  const defined = defineRunbook({ name: 'ours', description: 'Ours', phases: () => [phase('all', 'All', steps)] })
  const runbook = forEngine(defined, inventory)
  const asking = askingSteps(runbook, {}, someFacts())
  const reader = withAnswers({ problem: () => null, read: async () => someFacts() }, world, asking)
  const planned = asking.filter(({ question }) => question.isPlanned).map(({ id }) => familyOf(id))
  const facts = await reader.read(planned, 'all', null)
  const meta = { id: 'p', createdAt: facts.readAt, toolVersion: toolVersion(), cluster: 'lab', inventoryDigest: '' }
  const plan = makePlan(runbook, {}, facts, meta)
  const files = await (await storeOf(inventory)).createRun('r', { plan, facts })
  const context = async () => {
    const { local, ...locks } = await lockOptions(inventory, 'r')
    return {
      runId: 'r',
      plan,
      initialFacts: facts,
      runbook,
      reader,
      world,
      clock,
      emit: () => {},
      journal: files.journal,
      records: files.records,
      locks: { ...locks, places: [local] },
      operator: { confirm: async () => 'go', drift: async () => 'stop' },
      interrupts: { stop: new AbortController().signal, abort: new AbortController().signal },
    }
  }
  const path = (name) => join(folder, name)
  const text = (name) => readFileSync(path(name), 'utf8')
  return {
    plan,
    guards,
    context,
    sent,
    path,
    text,
    journal: () => readFileSync(join(files.dir, 'journal.jsonl'), 'utf8'),
  }
}
