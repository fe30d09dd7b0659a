// The move in place, for a cluster with Longhorn. Its volumes stay attached in the trial. As a precaution, what uses them is
// stopped at the commit, while K3s restarts on every node.
//
// With a new pod range, volumes do lose their network: extend k3s-flannel-to-cilium, and scale down after the step quiet.
//
//   migrate run --runbook ./longhorn.ts --app-url http://home.example.org:8123/
import { setTimeout } from 'node:timers/promises'
import { check, runbooks, step, z } from 'cni-migrate'
import { scale, usersOfLonghorn } from './workloads.ts'

const scaleDown = step({
  id: 'longhorn-down',
  title: 'Scale down what uses Longhorn',
  why: 'A volume that is interrupted can turn read-only.',
  risk: 'These applications are down until the step longhorn-up.',
  on: 'cluster',
  read: ({ kube }) => usersOfLonghorn(kube),
  isDone: (workloads) => workloads.every(({ replicas, pods }) => replicas === 0 && pods === 0),
  async apply({ kube }, before) {
    for (const one of before) if (one.replicas > 0) await scale(kube, one, 0, one.replicas)
  },
  async undo({ kube }, before) {
    for (const one of before) await scale(kube, one, one.replicas, one.parked)
  },
})

const scaleUp = step({
  id: 'longhorn-up',
  title: 'Scale up what uses Longhorn',
  why: 'K3s and the network change no more.',
  risk: 'A volume may need a minute to attach.',
  on: 'cluster',
  read: ({ kube }) => usersOfLonghorn(kube),
  isDone: (workloads) => workloads.every(({ parked }) => parked === null),
  async apply({ kube }, before) {
    for (const one of before) if (one.parked !== null) await scale(kube, one, one.parked, null)
  },
  async undo({ kube, signal }, before) {
    for (const one of before) await scale(kube, one, one.replicas, one.parked)
    // The rollback changes the network next.
    const isStopping = async () => (await usersOfLonghorn(kube)).some(({ parked, pods }) => parked !== null && pods > 0)
    while (await isStopping()) await setTimeout(1000, undefined, { signal })
  },
})

const appAnswers = (url: string) =>
  check({
    id: 'app-answers',
    title: 'The application answers',
    fix: `look at its pods, and try: curl ${url}`,
    timeoutMs: 300_000,
    // From your machine, as its users come. To ask from a node: ({ $ }) => $`curl -fsS ${url}`
    passes: ({ signal }) => fetch(url, { signal }),
  })

export default runbooks['k3s-flannel-to-cilium-in-place']
  .withOptions(z.object({ appUrl: z.url().describe('an address of your application that must answer at the end') }))
  .insertAfter('commit', scaleDown)
  .insertAfter('leftovers-gone', scaleUp, ({ options }) => appAnswers(options.appUrl))
