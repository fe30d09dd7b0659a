/** The core: what each release must pass. Each story uses one cluster, and each part begins from a state of it. docs/testing.md#the-core */

/** The last commit of the minor release before this one. It begins the run of the first story. */
export const previousRelease = { version: '0.34.0', commit: '77fe94cf' }

export interface Part {
  name: string
  /** Absent: the part builds the cluster. */
  from?: string
  /** Absent: the part removes the cluster. */
  to?: string
  shows: string
}

export interface Story {
  title: string
  /** On two idle cores. */
  limitMinutes: number
  parts: readonly Part[]
}

const part = (name: string, from: Part['from'], to: Part['to'], shows: string): Part => ({
  name,
  ...(from && { from }),
  ...(to && { to }),
  shows,
})

export const stories = {
  'in-place': {
    title: 'the move in place, on three servers with etcd',
    limitMinutes: 60,
    parts: [
      part('cluster', undefined, 'flannel', 'K3s starts, with the pods of the probe and policies for address ranges.'),
      part(
        'diagnose',
        'flannel',
        'flannel',
        '`diagnose` names a client that a policy stops, and counts its connections.',
      ),
      part(
        'blockers',
        'flannel',
        'accepted',
        'Pre-flight names each policy that would change, and its edits are neutral.',
      ),
      part('previous-release', 'accepted', 'begun', 'The previous minor release begins the run.'),
      part('kill', 'begun', 'proved', 'This release continues that run, is killed, and continues it again.'),
      part(
        'cut-off',
        'proved',
        'trial',
        'A node is cut off at the switch. All nodes go back, and the next switch works.',
      ),
      part('power-cut', 'trial', 'trial', 'A node loses its power, and comes back on Cilium.'),
      part('switch-back', 'trial', 'trial', 'A pod that began on Cilium works after a switch back.'),
      part('commit', 'trial', 'cilium', 'The move ends. Nothing of flannel is left, and no policy of ours.'),
      part(
        'usual-values',
        'cilium',
        'usual values',
        'Cilium replaces kube-proxy, and gets Hubble, metrics and resources.',
      ),
      part(
        'bad-value',
        'usual values',
        'usual values',
        'A value that breaks Services reaches one node, and is undone.',
      ),
      part(
        'policies',
        'usual values',
        'usual values',
        "The owner changes policies, also a HelmChart's, and they alone decide.",
      ),
      part(
        'rollback',
        'usual values',
        undefined,
        'Two servers return to flannel while the third is off. Then it follows.',
      ),
    ],
  },
  runbooks: {
    title: 'the other runbooks, on a server with SQLite and an agent',
    limitMinutes: 30,
    parts: [
      part('cluster', undefined, 'flannel', 'K3s starts, with a Service behind a policy.'),
      part(
        'all-at-once',
        'flannel',
        'moved at once',
        'The move that stops all of K3s takes its backup, is killed, and cleans up.',
      ),
      part('all-at-once-rollback', 'moved at once', 'flannel', "Its rollback restores K3s' files, and leaves nothing."),
      part('node-by-node', 'flannel', 'moved node by node', 'The move node by node ends with the policy enforced.'),
      part('cilium-to-flannel', 'moved node by node', 'flannel', 'The runbook brings flannel and kube-router back.'),
      part(
        'kube-router-purge',
        'flannel',
        undefined,
        'The runbook removes frozen rules, and no other. A rollback restores them.',
      ),
    ],
  },
} as const satisfies Record<string, Story>

export type StoryName = keyof typeof stories

export const nameOfPart = (story: string, { name }: Pick<Part, 'name'>): string => `core/${story}/${name}`
