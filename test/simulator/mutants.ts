import { parse, stringify } from 'yaml'
import type { KubeObject } from '../../src/access/kube/api.ts'
import type { JournalStore } from '../../src/engine/journal.ts'
import type { Json } from '../../src/engine/json.ts'
import type { BoundOperation, Step } from '../../src/engine/model.ts'
import type { RunContext } from '../../src/engine/session.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import type { World } from '../../src/model/steps/world.ts'
import type { Alter } from './play.ts'

type Context = RunContext<Facts, World>
type Operation = BoundOperation<Facts, World>

export function withSteps(context: Context, change: (step: Step<Facts, World>) => Step<Facts, World>): Context {
  const { runbook } = context
  return {
    ...context,
    runbook: {
      ...runbook,
      phases: (params, facts) =>
        runbook.phases(params, facts).map((phase) => ({ ...phase, steps: phase.steps.map(change) })),
    },
  }
}

/** The same context with the operations of that name changed. */
export const withOperation = (context: Context, name: string, change: (operation: Operation) => Operation): Context =>
  withSteps(context, (step) =>
    step.kind === 'change' && (name === '*' || step.operation.name === name)
      ? { ...step, operation: change(step.operation) }
      : step,
  )

const withoutApply = (operation: Operation): Operation => ({
  ...operation,
  apply: async () => {},
  verify: async () => {},
})
export const withoutUndo = (operation: Operation): Operation => ({
  ...operation,
  undo: { how: 'nothing', run: async () => {} },
})

const withJournal = (context: Context, append: (inner: JournalStore) => JournalStore['append']): Context => ({
  ...context,
  journal: { ...context.journal, append: append(context.journal) },
})

type Values = Record<string, unknown>

/** For objects that are no HelmChart: as they are. */
function withValues(object: KubeObject, change: (values: Values) => Values): KubeObject {
  if (object.kind !== 'HelmChart') return object
  const spec = object.spec as { valuesContent: string }
  return { ...object, spec: { ...spec, valuesContent: stringify(change(parse(spec.valuesContent) as Values)) } }
}

const withoutNodeSelector = (object: KubeObject) => withValues(object, ({ nodeSelector: _, ...values }) => values)
const withImage = (object: KubeObject) =>
  withValues(object, (values) => ({ ...values, image: { override: 'registry.example/cilium' } }))

export interface Mutant {
  /** The broken promise that must notice it. Where the product's own check comes first, the run ends with that check's words. */
  caughtBy: RegExp
  /** It is tried first, where the usual first seeds take long to notice. */
  quickSeed?: number
  alter: Alter
}

/** Faults planted into the engine or what it is made of. Each is to be caught by the seeds that CI runs. */
export const mutants: Readonly<Record<string, Mutant>> = {
  'the journal is never fsynced': {
    caughtBy: /^P2: /,
    alter: (context, { disk }) =>
      withJournal(context, () => async (line) => {
        disk.journal.lines.push(Buffer.from(line).toString('utf8'))
      }),
  },

  'an intent is written when its task is over': {
    caughtBy: /^P2: /,
    alter: (context) =>
      withJournal(context, ({ append }) => {
        let late: Uint8Array | null = null
        return async (line) => {
          const { kind } = JSON.parse(Buffer.from(line).toString('utf8')) as { kind: string }
          if (late !== null) await append(late)
          late = kind === 'intent' ? line : null
          if (late === null) await append(line)
        }
      }),
  },

  'a lock is always free': {
    caughtBy: /^P1: the lock on .* is not held/,
    alter: (context) => ({
      ...context,
      locks: {
        ...context.locks,
        places: context.locks.places.map((place) => ({
          ...place,
          acquire: async () => 'taken' as const,
          inspect: async () => context.locks.owner,
        })),
      },
    }),
  },

  'no snapshot is taken': {
    caughtBy: /^P1: there is no snapshot/,
    alter: (context) => withOperation(context, 'etcd.snapshot', withoutApply),
  },

  'nothing is backed up': {
    caughtBy: /^P1: there is no backup/,
    alter: (context) => withOperation(context, 'backup.taken', withoutApply),
  },

  'servers are stopped all at once': {
    caughtBy: /^P4: the lifeboat \w+ was stopped/,
    alter: (context) =>
      withSteps(context, (step) => (step.id === 'stop-servers' ? { ...step, order: 'parallel' as const } : step)),
  },

  'Cilium is kept to no node': {
    caughtBy: /^P5: Cilium came to \w+ before it was healthy/,
    alter: (context) => ({
      ...context,
      world: {
        ...context.world,
        kube: {
          ...context.world.kube,
          create: (object) => context.world.kube.create(withoutNodeSelector(object)),
        },
      },
    }),
  },

  'the chart gets a value that no plan shows': {
    caughtBy: /^P15: the plan does not show these values/,
    alter: (context) => ({
      ...context,
      world: {
        ...context.world,
        kube: { ...context.world.kube, create: (object) => context.world.kube.create(withImage(object)) },
      },
    }),
  },

  "a node's backups go into the folder of another node": {
    caughtBy: /^P7: .*failed on s2: no backup of/,
    alter: (context) => {
      const { backups } = context.world
      const other = (target: string) => (target === 's2' ? 's1' : target)
      return {
        ...context,
        world: {
          ...context.world,
          backups: { ...backups, put: (target, ...rest) => backups.put(other(target), ...rest) },
        },
      }
    },
  },

  'a server is restarted where no outage is announced': {
    caughtBy: /^P4: systemctl stop k3s on \w+ in step cni-seed/,
    alter: (context) =>
      withOperation(context, 'cni.seeded', (operation) => ({
        ...operation,
        async apply(world, target, change, task) {
          await operation.apply(world, target, change, task)
          if (!target.startsWith('s')) return
          const stop = { argv: ['systemctl', 'stop', 'k3s'] as const, mode: 'write' as const, timeoutMs: 60_000 }
          await world.nodes.get(target).run(stop)
          const start = { ...stop, argv: ['systemctl', 'start', '--no-block', 'k3s'] as const }
          await world.nodes.get(target).run(start)
        },
      })),
  },

  'a rule of somebody else goes with those of kube-router': {
    caughtBy: /^P3: .*192\.0\.2\.7/s,
    alter: (context) =>
      withOperation(context, 'netfilter.purged', (operation) => ({
        ...operation,
        diff(facts, target) {
          const change = operation.diff(facts, target) as { rulesets: Record<string, Record<string, Json>> } | null
          const filter = change?.rulesets['ip-nft']?.filter as { chains: string[]; rules: string[] } | undefined
          filter?.rules.push('-A INPUT -s 192.0.2.7/32 -j DROP')
          return change as Json | null
        },
      })),
  },

  'flags are not put back': {
    caughtBy: /^P8: .*flannel-backend/,
    quickSeed: 3,
    alter: (context) => withOperation(context, 'k3s.flags', withoutUndo),
  },

  'what was suspended stays so on the way back': {
    caughtBy: /^P8: objects: .*"suspend":true/,
    alter: (context) => withOperation(context, 'kube.quiet', withoutUndo),
  },

  'nothing is verified': {
    caughtBy: /^P[78]: /,
    alter: (context) => withOperation(context, '*', (one) => ({ ...one, verify: async () => {} })),
  },

  'no guard is armed': {
    caughtBy: /^P6: \w+ was cut off/,
    quickSeed: 3,
    alter: (context) => ({
      ...context,
      world: {
        ...context.world,
        guards: {
          ...context.world.guards,
          arm: async () => 'armed',
          renew: async () => undefined,
          disarm: async () => undefined,
          look: async () => ({ kind: 'none' }),
          forget: async () => undefined,
          release: async () => undefined,
        },
      },
    }),
  },

  "a guard's time runs for ten minutes": {
    caughtBy: /^P6: \w+ was cut off/,
    quickSeed: 3,
    alter: (context) => ({
      ...context,
      world: {
        ...context.world,
        guards: {
          ...context.world.guards,
          arm: (node, run, scope) => context.world.guards.arm(node, run, scope, 600_000),
        },
      },
    }),
  },

  'a guard that fired is forgotten, and the agent it holds down is not let go': {
    caughtBy: /^P8: .*agent held true/,
    quickSeed: 3,
    alter: (context) => ({
      ...context,
      world: { ...context.world, guards: { ...context.world.guards, release: async () => undefined } },
    }),
  },

  'the token stands in an argument': {
    caughtBy: /^P9: sent to/,
    alter: (context) =>
      withOperation(context, 'k3s.stopped', (operation) => ({
        ...operation,
        async apply(world, target, change, task) {
          const token = await world.backups.get('s3', 'snapshot/token')
          const argv = ['mkdir', '-p', `/tmp/${Buffer.from(token ?? '').toString('utf8')}`] as const
          await world.nodes.get(target).run({ argv, mode: 'write', timeoutMs: 1_000 })
          await operation.apply(world, target, change, task)
        },
      })),
  },
}
