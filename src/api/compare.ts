/** Compares plans: those of two clusters, and two of one cluster. */
import { diffArrays } from 'diff'
import { unlessThrown } from '../base/errors.ts'
import { isMembers } from '../base/files/yaml-value.ts'
import { parseYaml } from '../base/yaml-text.ts'
import { differences } from '../engine/json.ts'
import { type FileDiff, isBlocking, type Plan, type PlannedStep, type PlannedTask } from '../engine/model.ts'
import type { Inventory } from '../inventory/schema.ts'
import { isRollbackOnly, shortDigest } from '../report/plan-summary.ts'

const address = /\b\d{1,3}(\.\d{1,3}){3}\b/g
/** Not a part of a version, an address or a name such as flannel.1. */
const count = /(?<![\w.:=/-])\d+(?![\w/-]|\.\d)/g

/** One line for each thing that a plan does. Nodes stand as their roles, addresses as ADDRESS, and counts as N. */
export function outlineOf(plan: Plan, { nodes }: Pick<Inventory, 'nodes'>): string[] {
  const roles = new Map(nodes.map(({ name, role }) => [name, role]))
  const addresses = new Set(nodes.map((node) => node.address))
  const general = (text: string): string =>
    text.replace(/[\w.-]*\w/g, (word) => (addresses.has(word) ? 'ADDRESS' : roles.has(word) ? 'NODE' : word))
  const on = (target: string): string => (roles.has(target) ? ` on ${roles.get(target)}s` : '')
  const linesOfTask = (stepId: string, { target, fingerprint, rendering }: PlannedTask): string[] => {
    const summary = general(rendering.summary).replace(address, 'ADDRESS').replace(count, 'N')
    // Without a fingerprint, the step takes whatever it finds, such as the rules of today's pods.
    const changed = fingerprint === null ? [] : (rendering.diffs ?? []).flatMap(changedLines)
    // A range in Cilium's values is a choice. An address on a node is only that node's.
    const details = changed.map(general).map((line) => (roles.has(target) ? line.replace(address, 'ADDRESS') : line))
    return [summary, ...details].map((line) => `${stepId}${on(target)}: ${line}`)
  }
  const linesOfStep = (step: PlannedStep): string[] => [
    ...new Set([
      ...step.tasks.flatMap((task) => linesOfTask(step.stepId, task)),
      ...(step.unread ?? []).map((target) => `${step.stepId}${on(target)}: if it is needed by then`),
      ...(step.outage === undefined ? [] : [`${step.stepId} interrupts: ${general(step.outage.what)}`]),
      ...(step.exposure === undefined ? [] : [`from ${step.stepId} on: ${step.exposure}`]),
      ...(step.undo !== undefined && 'impossible' in step.undo && step.tasks.length > 0
        ? [`${step.stepId} can't be undone: ${step.undo.impossible}`]
        : []),
    ]),
  ]
  return [
    `runbook: ${plan.runbook}`,
    ...(plan.source ?? []).map(({ path, sha256 }) => `runbook file: ${path} ${shortDigest(sha256)}`),
    ...settingsOf(plan.params, 'option'),
    ...plan.steps.filter((step) => !isRollbackOnly(step)).flatMap(linesOfStep),
  ]
}

/** `hubble.enabled: true` for each value of a map. */
function settingsOf(value: unknown, path: string): string[] {
  if (!isMembers(value)) return [`${path}: ${JSON.stringify(value)}`]
  return Object.entries(value).flatMap(([key, one]) => settingsOf(one, path === '' ? key : `${path}.${key}`))
}

/** A line of YAML means nothing without the keys above it. */
function linesOf(text: string | null): string[] {
  const value: unknown = unlessThrown(() => parseYaml(text ?? ''))
  return isMembers(value) ? settingsOf(value, '') : (text ?? '').split('\n').filter((line) => line.trim() !== '')
}

const changedLines = ({ before, after }: FileDiff): string[] =>
  diffArrays(linesOf(before), linesOf(after)).flatMap(({ added, removed, value }) =>
    added || removed ? value.map((line) => `${added ? '+' : '-'} ${line}`) : [],
  )

/** What `run` would stop at, and the changes that are needed no longer. @param now a plan of the same runbook, made just now */
export function driftOf(planned: Plan, now: Plan): string[] {
  if (now.steps.length === 0 && planned.steps.length > 0) return ['nothing is left to do']
  const tasksOf = ({ steps }: Plan): Map<string, PlannedTask> =>
    new Map(
      steps.flatMap(({ stepId, tasks }) =>
        tasks.filter(({ fingerprint }) => fingerprint !== null).map((task) => [`${stepId} on ${task.target}`, task]),
      ),
    )
  const [before, after] = [tasksOf(planned), tasksOf(now)]
  const changes = [...new Set([...before.keys(), ...after.keys()])].flatMap((where) => {
    const [was, is] = [before.get(where), after.get(where)]
    if (is === undefined) return `${where} is no longer needed`
    if (was === undefined) return `${where} is new: ${is.rendering.summary}`
    const [first] = differences(was.fingerprint, is.fingerprint)
    return first === undefined ? [] : `${where} differs: ${first.path.replace(/^\$\.?/, '') || is.rendering.summary}`
  })
  const blockers = now.findings.filter(isBlocking)
  return [...changes, ...blockers.map(({ target, detail }) => (target === undefined ? detail : `${target}: ${detail}`))]
}
