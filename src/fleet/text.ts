/** The fleet for a terminal. Thousands of clusters must fit a screen, so those that say the same share their lines. */
import { visibleLines } from '../base/visible.ts'
import { paragraph, shorten, table } from '../report/table.ts'
import type { State } from './model.ts'
import { alike, type ClusterStatus, type FleetStatus, type Group, timeText } from './status.ts'

export const stateWords: Readonly<Record<State, string>> = {
  held: 'held',
  'rolling-back': 'rolling back',
  moving: 'moving',
  stopped: 'at a checkpoint',
  trial: 'in the trial',

  moved: 'moved',
  'rolled-back': 'rolled back',
  approved: 'approved',
  planned: 'not approved',
  new: 'not planned',
}

export const clustersText = (count: number): string => `${count.toLocaleString('en')} cluster${count === 1 ? '' : 's'}`

export const countsText = (counts: FleetStatus['counts']): string =>
  Object.entries(counts)
    .map(([state, count]) => `${count.toLocaleString('en')} ${stateWords[state as State]}`)
    .join(', ')

export const namesText = (names: readonly string[], most = 3): string =>
  names.length > most ? `${names.slice(0, most).join(', ')} and ${names.length - most} more` : names.join(', ')

export const fleetStateText = ({ state, reason, wave }: FleetStatus): string =>
  ({ idle: 'idle', running: `running, wave ${wave}`, paused: `paused ${reason}`, stopped: `stopped: ${reason}` })[state]

export function workerText({ isUp, heir, seenAt }: FleetStatus['workers'][number]): string {
  if (heir !== null) return `taken over by ${heir}`
  return isUp ? 'up' : seenAt === null ? 'down' : `not seen since ${timeText(seenAt)}`
}

export const detailText = ({ state, doing, cause, reason, run }: ClusterStatus): string =>
  doing ?? (cause === null ? (reason ?? (state === 'stopped' ? (run?.stands ?? '') : '')) : `${cause}: ${reason}`)

/** What a person can do now: why, and the command. */
export function nextSteps({ state, counts, workers, groups, clusters }: FleetStatus): [string, string][] {
  const missing = workers.find(({ isUp, jobs }) => !isUp && jobs > 0)?.name
  const group = groups.find(({ unapproved }) => unapproved > 0)
  const begun = clusters.find((one) => one.state === 'held' && one.run?.hasChanges)?.name
  const steps: [unknown, string, string][] = [
    [missing, `Start the worker ${missing} again, on its machine`, `worker --name ${missing}`],
    [missing, 'If that worker is permanently lost', `takeover ${missing} --to WORKER`],
    [begun, 'Retry a cluster that a problem has stopped, and continue the fleet', `resume ${begun}`],
    [begun, 'Or roll that cluster back', `rollback ${begun}`],
    [
      counts.new || clusters.some((one) => one.state === 'held' && !one.run?.hasChanges),
      'Plan the clusters that have not begun',
      'plan',
    ],
    [group, 'Approve a group', `approve ${group?.id}`],
    [state === 'idle' && counts.approved, 'Move the approved clusters', 'run'],
    [state === 'paused' || state === 'stopped', 'Continue the fleet', 'resume'],
  ]
  return steps.flatMap(([applies, why, command]) => (applies ? [[why, `migrate fleet ${command}`]] : []))
}

const lines = (text: string, width: number, first: string): string[] =>
  text.split('\n').flatMap((line) => paragraph(line, width, first, `${' '.repeat(first.length)}  `))

/** The first of many, and how many are left. */
const firstOf = <Item>(
  items: readonly Item[],
  most: number,
  show: (item: Item) => string[],
  rest: string,
): string[] => [
  ...items.slice(0, most).flatMap(show),
  ...(items.length > most ? [`  ... and ${items.length - most} more: ${rest}`] : []),
]

function heldLines({ clusters }: FleetStatus, width: number): string[] {
  const held = clusters.filter(({ state }) => state === 'held')
  if (held.length === 0) return []
  // Those with a change in force come first: they may be down.
  const kinds = [true, false].flatMap((isChanged) =>
    alike(
      held
        .filter(({ run }) => (run?.hasChanges ?? false) === isChanged)
        .map(({ name, cause, reason }) => [name, `${cause}${isChanged ? ', run begun' : ''}\n${reason}`]),
    ),
  )
  const show = ({ text, clusters }: (typeof kinds)[number]): string[] => {
    const [kind, ...reason] = text.split('\n')
    return [
      ...lines(`${namesText(clusters)} (${kind})`, width, '  '),
      ...lines(reason.slice(0, 4).join('\n'), width, '    '),
    ]
  }
  return [
    `Held (stopped by a problem): ${clustersText(held.length)}`,
    ...firstOf(kinds, 8, show, 'migrate fleet status --all'),
  ]
}

/** @param isWhole every line. Otherwise the largest group shows its steps, and the others how they differ from it */
export function groupLines(group: Group, largest: Group | undefined, width: number, isWhole: boolean): string[] {
  const { id, clusters, unapproved, outline, only, without, warnings } = group
  const waits =
    unapproved === 0 ? 'approved' : unapproved === clusters.length ? 'not approved' : `${unapproved} not approved`
  const whole = `migrate fleet plan --show ${id}`
  const brief = (line: string): string[] => [shorten(`  ${line}`, width)]
  const differing = [...only.map((line) => `only here: ${line}`), ...without.map((line) => `not here: ${line}`)]
  const steps = outline.filter((line) => !/^[^:]*: [+-] /.test(line))
  const body = isWhole
    ? outline.flatMap((line) => lines(line, width, '  '))
    : group === largest
      ? firstOf(steps, 60, brief, whole)
      : [`  Differs from ${largest?.id}:`, ...firstOf(differing, 12, (line) => lines(line, width, '  '), whole)]
  const warning = ({ text, clusters }: Group['warnings'][number]): string[] =>
    lines(`warning for ${namesText(clusters, 2)}: ${text}`, width, '  ')
  return [
    `Group ${id}: ${clustersText(clusters.length)}, ${waits}`,
    ...lines(namesText(clusters), width, '  '),
    ...body,
    ...firstOf(warnings, isWhole ? 50 : 5, warning, isWhole ? '--json' : whole),
  ]
}

function page(status: FleetStatus, width: number, parts: readonly string[][]): string {
  const head = [
    ...paragraph(`Fleet ${status.fleet}: ${fleetStateText(status)}`, width),
    ...paragraph([clustersText(status.clusters.length), countsText(status.counts)].filter(Boolean).join(': '), width),
  ]
  const next = nextSteps(status).flatMap(([why, command]) => paragraph(`${why}: ${command}`, width))
  const all = [head, ...parts, next].filter((part) => part.length > 0)
  return `${visibleLines(all.map((part) => part.join('\n')).join('\n\n'))}\n`
}

export function planText(status: FleetStatus, width: number): string {
  const { groups } = status
  const shown = groups.slice(0, 20).map((group) => groupLines(group, groups[0], width, false))
  const more =
    groups.length > 20 ? [`... and ${groups.length - 20} smaller groups. To see them, add --label or --json`] : []
  return page(status, width, [...shown, more, heldLines(status, width)])
}

/** @param isAll a row for each cluster. Otherwise only for those that are under way */
export function statusText(status: FleetStatus, width: number, isAll: boolean): string {
  const underWay = status.clusters.filter(({ state }) => ['moving', 'rolling-back', 'stopped', 'trial'].includes(state))
  const waiting = status.clusters.filter((one) => one.doing !== null && !underWay.includes(one))
  const listed = isAll ? status.clusters : [...underWay, ...waiting].slice(0, 20)
  const rows = listed.map((one) => [
    one.name,
    `${one.wave ?? ''}`,
    stateWords[one.state],
    one.worker ?? '',
    detailText(one),
  ])
  const left = isAll ? 0 : underWay.length + waiting.length - listed.length
  const titled = (heading: string[], rows: string[][]): string[] =>
    rows.length === 0 ? [] : table([heading, ...rows], width)
  const decisions = status.decisions.slice(isAll ? 0 : -5).map(({ at, by, what, plans }) => {
    const count = Object.keys(plans).length
    return [timeText(at), by, count === 0 ? what : `${what} (${clustersText(count)})`]
  })
  return page(status, width, [
    [...titled(['cluster', 'wave', 'state', 'worker', ''], rows), ...(left > 0 ? [`... and ${left} more: --all`] : [])],
    isAll ? [] : heldLines(status, width),
    titled(
      ['worker', 'host', 'jobs', ''],
      status.workers.map((worker) => [worker.name, worker.host, `${worker.jobs}`, workerText(worker)]),
    ),
    titled(['when', 'who', 'what'], decisions),
  ])
}
