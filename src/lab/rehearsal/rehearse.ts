import { readFileSync, writeFileSync } from 'node:fs'
import { release } from 'node:os'
import { join } from 'node:path'
import { parse, stringify } from 'yaml'
import { duration } from '../../base/duration.ts'
import { exitCodes, FailedError, MigrateError } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'
import { standingOf } from '../../cluster/cilium/standing.ts'
import { comparedWith } from '../../cluster/policies/differences.ts'
import { whyDifferent } from '../../cluster/policies/reasons.ts'
import { withMatchMode } from '../../cluster/values/range-matching.ts'
import { mergeValues, valuesText } from '../../cluster/values/values.ts'
import { parseFacts } from '../../collect/schema.ts'
import { readJournal } from '../../engine/journal.ts'
import { isBlocking, type Plan } from '../../engine/model.ts'
import { readPlanFile } from '../../engine/plan-file.ts'
import { openRunStore } from '../../engine/run-store.ts'
import { foldState } from '../../engine/state.ts'
import { readRecordedAttempts } from '../../evidence/outages/outage-probe.ts'
import { outagesOf } from '../../evidence/outages/outages.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type Verified, verifiedSchema } from '../../report/json-reports.ts'
import { meantSilences, stepOutages } from '../../report/outages.ts'
import { mayChange } from '../../report/plan-summary.ts'
import { contentsOf } from '../archives.ts'
import { abilitiesOf, archivesOf, isKit, type LabK3s } from '../kit.ts'
import { down, type Lab, up } from '../lab.ts'
import { cutPower } from '../power-cut.ts'
import type { Shape } from '../shape.ts'
import { bringImages, type ImageSource, imagesToBring } from './images.ts'
import { kernelsNotTried, kernelsOfCopy } from './kernels.ts'
import { stepToKill } from './kill.ts'
import { outlineOf, type Rehearsal, saveRehearsal, sortFindings } from './rehearsal.ts'
import { listed, twinOf } from './twin.ts'
import { valuesForCopy } from './values.ts'

export interface RehearsalOptions {
  /** What is known of the cluster, and the plan that is made from it. */
  facts: Facts
  plan: Plan
  inventory: Inventory
  /** The options of `migrate plan` that chose the runbook. */
  runbookArguments: readonly string[]
  /** Of the lab. */
  name: string
  k3s: LabK3s
  /** For the images that the values need beyond those of `k3s`. */
  download?: ImageSource['download']
  /** What must be otherwise than in the cluster. */
  shape: Shape
  /** Keeps the lab, to look at it. It also stays after a failure. */
  keep: boolean
  say: (line: string) => void
}

/**
 * Makes a copy of the cluster on this machine, moves it with the same runbook, kills the run once, resumes it, compares,
 * cuts its power, and rolls it back. The cluster itself is not contacted.
 * @returns what happened, and the path of its files without their endings
 */
export async function rehearse(options: RehearsalOptions): Promise<{ rehearsal: Rehearsal; path: string }> {
  const { facts, plan, inventory, name, k3s, say } = options
  const started = new Date()
  const { names } = await contentsOf(archivesOf(k3s), say)
  const twin = twinOf(facts, abilitiesOf(k3s), names, options.shape)
  const stages: Rehearsal['stages'] = []
  const notProved = [...twin.differences]
  const interruptions: Rehearsal['interruptions'] = []
  const findings: Rehearsal['findings'] = []

  /** @returns undefined when it failed */
  const stage = async <T>(name: string, work: () => Promise<T>): Promise<T | undefined> => {
    say(`${name} ...`)
    const since = performance.now()
    let problem: string | null = null
    try {
      return await work()
    } catch (error) {
      if (!(error instanceof MigrateError)) throw error
      problem = error.message
      return undefined
    } finally {
      const tookMs = performance.now() - since
      stages.push({ name, tookMs, problem })
      say(problem === null ? `${name}: ${duration(tookMs)}` : `${name}: failed after ${duration(tookMs)}`)
    }
  }

  const { scenario, differences: _, originals, ...shape } = twin
  const lab = await stage('copy the cluster', () =>
    up({ name, ...shape, vm: options.shape.vm, twin: scenario, k3s, say }),
  )
  let version: string | null = null
  if (lab !== undefined) {
    if (!isKit(k3s)) version = (await lab.exec('s1', ['k3s', '--version'])).stdout.split(' ')[2] ?? null
    notProved.push(...listed('settings that had to be changed for the copy', writeInventory(lab, inventory)))
    const planFile = join(lab.stateDir, 'plan.json')
    const planCopy = async () => {
      await migrate(lab, ['plan', ...options.runbookArguments, '-o', planFile], [exitCodes.done, exitCodes.blocked])
      return (await readPlanFile(planFile)).plan
    }
    const own = await stage('plan', async () => {
      let made = await planCopy()
      const lacking = imagesToBring(made.steps)
      if (lacking.size > 0 && !isKit(k3s)) {
        notProved.push(...(await bringImages(lab, lacking, { names, download: options.download })))
        made = await planCopy()
      }
      const blocking = made.findings.filter(isBlocking)
      if (blocking.length > 0)
        throw new MigrateError(blocking.map(({ title, detail }) => `${title}: ${detail}`).join('\n'), exitCodes.blocked)
      const killedIn = stepToKill(made)?.stepId
      if (killedIn === undefined) throw new FailedError('the runbook has nothing to change on the copy')
      return { steps: made.steps, killedIn }
    })
    if (own !== undefined) {
      const missing = plan.steps
        .filter(mayChange)
        .filter(({ stepId }) => !own.steps.filter(mayChange).some((one) => one.stepId === stepId))
      if (missing.length > 0)
        notProved.push(
          `steps that had nothing to change on the copy: ${missing.map(({ stepId }) => stepId).join(', ')}`,
        )
      const moved = await move(lab, [planFile, ...options.runbookArguments], own.killedIn, stage)
      const canVerify = own.steps.some(({ kind }) => kind === 'record')
      if (!canVerify)
        notProved.push(
          'the copy was not compared with its state before the run, because the runbook does not record that state',
        )
      if (moved && canVerify) {
        const found = sortFindings((await stage('verify', () => verify(lab)))?.findings ?? [])
        findings.push(...found.differences)
        notProved.push(...found.notProved)
      }
      if (stages.every(({ problem }) => problem === null)) {
        // A cluster can run on for weeks on what it has in memory, and still not boot.
        const booted = await stage('power cut', () => cutPower(lab, say).then(() => true))
        if (booted && canVerify) await stage('verify after the power cut', () => verify(lab))
      }
      const hasRun = await reportOf(lab, interruptions)
      if (hasRun) {
        const back = await stage('rollback', () => migrate(lab, ['rollback', '--yes']))
        if (back !== undefined && canVerify) await stage('verify the rollback', () => verify(lab))
      }
    }
  }
  const kernels = kernelsOfCopy(lab?.nodes ?? [], originals, release())
  const ofCluster = Object.values(facts.nodes).map(({ host }) => host.kernel)
  const rehearsal: Rehearsal = {
    kind: 'rehearsal',
    format: 1,
    cluster: facts.cluster,
    startedAt: started.toISOString(),
    tookMs: Date.now() - started.getTime(),
    k3s: version,
    kernels,
    outline: outlineOf(plan, facts),
    stages,
    interruptions,
    policies: policiesThatDiffer(facts, inventory),
    findings,
    notProved: [...otherVersions(options, version), ...kernelsNotTried(ofCluster, kernels), ...notProved],
  }
  const path = await saveRehearsal(inventory.stateDir, rehearsal)
  if (lab !== undefined && interruptions.length > 0) await migrate(lab, ['report', '-o', `${path}.html`])
  if (!options.keep && stages.every(({ problem }) => problem === null)) await down(name)
  return { rehearsal, path }
}

/** @param version of the K3s on the copy */
function otherVersions({ k3s, facts, inventory: { cilium } }: RehearsalOptions, version: string | null): string[] {
  if (isKit(k3s)) return [`the copy ran ${k3s.summary}`]
  const others = new Set(
    Object.values(facts.nodes)
      .map((node) => node.k3s.version)
      .filter((one) => one !== version),
  )
  const chart = k3s.chart?.version ?? cilium.version
  return [
    ...(version === null || others.size === 0
      ? []
      : [`the cluster runs K3s ${[...others].join(', ')}, the copy ${version}`]),
    ...(chart === cilium.version ? [] : [`the inventory names Cilium ${cilium.version}, the copy got ${chart}`]),
  ]
}

/** Nothing for runbooks that leave the enforcer of policies as it is. */
const policiesThatDiffer = (facts: Facts, inventory: Inventory): Rehearsal['policies'] =>
  standingOf(facts).cilium === null
    ? comparedWith(facts, withMatchMode({ facts, inventory }).cilium).differences.map(
        ({ reason, hasDns: _, ...difference }) => ({
          ...difference,
          why: whyDifferent(reason).why,
        }),
      )
    : []

type Attempt = <T>(name: string, work: () => Promise<T>) => Promise<T | undefined>

/** @returns whether the copy was moved */
async function move(lab: Lab, runArguments: readonly string[], killedIn: string, stage: Attempt): Promise<boolean> {
  const killed = await stage(`run, killed in step ${killedIn}`, async () => {
    const { code, stderr } = await lab.run(['migrate', 'run', ...runArguments, '--yes', '-i', lab.inventoryFile], {
      env: { MIGRATE_FAULT_POINT: `task.afterApply:${killedIn}` },
    })
    if (code === exitCodes.done)
      throw new FailedError(
        `the rehearsal did not test killing and resuming the run, because the step ${killedIn} had nothing left to change`,
      )
    if (code !== 128 + 9) throw new MigrateError(lastLines(stderr), exitCodes.failed)
    return true
  })
  if (killed === undefined) return false
  return (await stage('resume', () => migrate(lab, ['resume', '--yes']))) !== undefined
}

/** Fills in what was interrupted. @returns whether a run began */
async function reportOf(lab: Lab, interruptions: Rehearsal['interruptions']): Promise<boolean> {
  const store = await openRunStore(join(lab.stateDir, '.migrate'), lab.name)
  const [newest] = await store.runs()
  if (newest === undefined) return false
  const run = await store.openRun(newest.runId)
  const { attempts } = await readRecordedAttempts(join(run.dir, 'probe'))
  const { plan } = await run.plan()
  const journal = await readJournal(run.journal)
  const recorded = async (name: string) => {
    const record = foldState(journal).records.get(name)
    return record ? parseFacts(await run.records.load(record.file, record.sha256), record.file, '') : null
  }
  const measured = outagesOf(attempts, meantSilences(await recorded('before'), await recorded('after')))
  for (const { stepId, what, expectedMs, lasted, pairs } of stepOutages(plan, journal, measured, [])) {
    const lengths = [
      ...(pairs ?? []).map(({ ms }) => ms),
      ...(lasted ?? []).map(({ startMs, endMs }) => (endMs ?? startMs) - startMs),
    ]
    interruptions.push({ stepId, what, expectedMs, longestMs: Math.max(0, ...lengths), pairs: pairs?.length ?? 0 })
  }
  return true
}

async function verify(lab: Lab): Promise<Verified> {
  const said = await migrate(lab, ['verify', '--json'], [exitCodes.done, exitCodes.worse])
  const verified = verifiedSchema.parse(parseJson(said))
  const worse = verified.findings.filter(({ level }) => level === 'blocks')
  if (worse.length === 0) return verified
  throw new MigrateError(worse.map(({ title, detail }) => `${title}: ${detail}`).join('\n'), exitCodes.worse)
}

/** Runs `migrate` as an operator of the copy. @returns its output */
async function migrate(lab: Lab, args: readonly string[], codes: readonly number[] = [0]): Promise<string> {
  const { code, stdout, stderr } = await lab.run(['migrate', ...args, '-i', lab.inventoryFile])
  if (codes.includes(code)) return stdout
  throw new MigrateError(lastLines(stderr.trim() || stdout), code)
}

const lastLines = (text: string) => text.trim().split('\n').slice(-12).join('\n')

/**
 * Cilium as the cluster will have it, with what the lab needs: its addresses, its copy of the chart, and values.
 * @returns the paths of the person's values that the copy can't have
 */
function writeInventory(lab: Lab, { cilium, k3s, accept }: Inventory): string[] {
  const own = parse(readFileSync(lab.inventoryFile, 'utf8'))
  const { podCidr, tunnelPort, kubeProxyReplacement, hubble, auditPolicies, allowClearText } = cilium
  const server = lab.nodes[0]?.address ?? ''
  const [inline, wanted] = [valuesForCopy(cilium.values, server), valuesForCopy(cilium.wanted?.values ?? {}, server)]
  const values = mergeValues(inline.values, own.cilium.values ?? {})
  const settings = {
    podCidr,
    tunnelPort,
    kubeProxyReplacement,
    hubble,
    auditPolicies,
    allowClearText,
    values,
  }
  const valuesFile = cilium.wanted && join(lab.stateDir, 'values.yaml')
  if (valuesFile) writeFileSync(valuesFile, valuesText(wanted.values), { mode: 0o600 })
  const whole = { ...own, k3s, accept, cilium: { ...own.cilium, ...settings, valuesFile } }
  writeFileSync(lab.inventoryFile, stringify(whole), { mode: 0o600 })
  return [...inline.changed, ...wanted.changed]
}
