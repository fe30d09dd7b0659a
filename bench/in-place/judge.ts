/** What the probe saw, against what is promised and what `migrate` announced. Pure. Each function returns the problems. */
import { type Figures, isProven, type Newcomer } from './figures.ts'
import { controlPath, followedPath } from './paths.ts'

/** "A fraction of a second", as the plan says of a switch. Busy cores add what they add to the control path. */
const switchGapMs = 500
/** No stage announces a gap for new connections. TCP sends a lost SYN again after a second. */
const stageGapMs = 2_000
/** For a path that a rollback says it interrupts for about 11 s. */
const announcedGapMs = 20_000

/** Cilium carries none, as the plan says. */
const isMulticast = ({ name }: { name: string }): boolean => name.startsWith('multicast')

export const controlGapMs = ({ paths }: Figures): number =>
  paths.find(({ name }) => name === controlPath)?.longestGap.ms ?? 0

export const judgedPaths = ({ paths }: Figures): Figures['paths'] => paths.filter((path) => !isMulticast(path))

/** These hold whatever happens to a node. */
export const breaches = ({ forbidden, pods }: Figures): string[] => [
  ...forbidden.flatMap(({ name, gotThrough, firstAt }) =>
    gotThrough > 0 ? `${gotThrough} forbidden connections got through from ${firstAt}: ${name}` : [],
  ),
  ...pods.givenTwice.map(({ what }) => `an address was given out twice: ${what}`),
]

const gapsOver = (figures: Figures, limitMs: (name: string) => number): string[] =>
  judgedPaths(figures).flatMap(({ name, longestGap: { ms, at } }) =>
    ms > limitMs(name) ? `a gap of ${ms} ms at ${at}: ${name}` : [],
  )

const lostConnections = ({ held }: Figures, mayEnd: (name: string) => boolean): string[] =>
  held.flatMap(({ name, lost: [first] }) =>
    first && !mayEnd(name) ? `an open connection ended unannounced at ${first.at} (${first.why}): ${name}` : [],
  )

const podsDisturbed = ({ pods: { restarted, replaced, addressChanged } }: Figures): string[] => [
  ...[...restarted, ...replaced]
    .filter(({ what }) => !/^kube-system\/(cilium|hubble)-/.test(what))
    .map(({ what, at }) => `a pod restarted or ended at ${at}: ${what}`),
  ...addressChanged.map(({ what }) => `an address changed: ${what}`),
]

const newPodProblems = (newcomers: readonly Newcomer[], mayWait: (pod: Newcomer) => boolean): string[] =>
  newcomers.flatMap((pod) => [
    ...(pod.gotThrough > 0 ? [`the new pod ${pod.name} let ${pod.gotThrough} forbidden connections in`] : []),
    ...(isProven(pod) || mayWait(pod) ? [] : [`the new pod ${pod.name} of ${pod.runningAt} never worked`]),
  ])

/** For the move in place and its switches: nobody notices them. */
export function noticed(figures: Figures): string[] {
  const { held, newcomers } = figures
  const limitMs = switchGapMs + controlGapMs(figures)
  return [
    ...breaches(figures),
    ...gapsOver(figures, () => limitMs),
    ...lostConnections(figures, () => false),
    ...held.flatMap(({ name, longestStall: { ms, at } }) =>
      ms > limitMs ? `an open connection stalled for ${ms} ms at ${at}: ${name}` : [],
    ),
    ...newPodProblems(newcomers, () => false),
    ...podsDisturbed(figures),
  ]
}

/**
 * Every allowed connection between lasting ends works again within 2 s, none that is open ends, and no forbidden one opens.
 * A pod that has just started may wait longer: at a switch back, it is closed until kube-router knows it.
 */
export const staysOpen = (figures: Figures): string[] => [
  ...breaches(figures),
  ...gapsOver(figures, () => stageGapMs),
  ...lostConnections(figures, () => false),
  ...newPodProblems(figures.newcomers, () => false),
  ...podsDisturbed(figures),
]

/** The words of `migrate`, and the paths whose open connections they cover. */
const endings: readonly (readonly [words: string, paths: RegExp])[] = [
  ['from outside the cluster to Services and host ports', /LoadBalancer|NodePort|host port/],
  ["from outside the cluster to host ports and ServiceLB's addresses", /LoadBalancer|host port/],
  ['of pods to the outside over IPv6', /^IPv6: pod to outside/],
  ['of pods to Services', /^(IPv6: )?Service/],
  ['of pods to nodes and to the outside', /pod to outside/],
  [
    'from outside the cluster or from a node to a pod on another node',
    /(LoadBalancer|NodePort|node to pod), other node/,
  ],
  ['between pods of different nodes', /pod to pod, other node|Service|bound to eth0/],
]

/**
 * For a stage or its rollback.
 * @param announced what `migrate` said that it interrupts
 * @param startedInRestart the plan says that policies drop a pod that starts while the agent of another node restarts
 * @param addressGapMs for how long, by the plan, the address of a LoadBalancer Service stops answering
 */
export function unannounced(
  figures: Figures,
  announced: string,
  startedInRestart: (pod: Newcomer) => boolean,
  addressGapMs = 0,
): string[] {
  const says = (words: string) => announced.replaceAll(/\s+/g, ' ').includes(words)
  const isAway = (name: string) => name === followedPath && addressGapMs > 0
  const mayEnd = (name: string) =>
    isAway(name) || endings.some(([words, paths]) => says(`open connections ${words}`) && paths.test(name))
  const isSlow = (name: string) =>
    name === 'LoadBalancer, other node' && says('LoadBalancer addresses on each node in turn')
  const isOnlyUnknownElsewhere = (pod: Newcomer) =>
    startedInRestart(pod) && pod.reachedAfterMs !== null && pod.refusesAfterMs !== null
  return [
    ...breaches(figures),
    ...gapsOver(figures, (name) =>
      isAway(name) ? Math.max(addressGapMs, stageGapMs) : isSlow(name) ? announcedGapMs : stageGapMs,
    ),
    ...figures.paths.flatMap(({ name, worksAtEnd }) =>
      name === followedPath && !worksAtEnd ? `still down at the end: ${name}` : [],
    ),
    ...lostConnections(figures, mayEnd),
    ...newPodProblems(figures.newcomers, isOnlyUnknownElsewhere),
    ...podsDisturbed(figures),
  ]
}
