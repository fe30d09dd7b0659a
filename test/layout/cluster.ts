/** What each folder of src/cluster/ may use, top first: src/cluster/README.md */

/** What is done with several things. Each may use those that it names, and all of the two tables below. */
const work = {
  collect: ['writes', 'recovery', 'drift', 'flows', 'in-place', 'judge', 'probes', 'load-balancer', 'release', 'guard'],
  writes: ['gentle-restart', 'in-place', 'release'],
  recovery: ['in-place', 'pod-restart', 'judge', 'probes', 'release', 'guard'],
  'take-over': ['rollback', 'drift', 'stages', 'cleanup'],
  rollback: ['in-place', 'release', 'cleanup', 'guard'],
  drift: ['stages', 'release'],
  install: ['stages', 'preflight', 'gentle-restart', 'in-place', 'waves', 'pod-restart', 'release', 'cleanup'],
  flows: ['stages', 'preflight', 'judge', 'probes'],
  stages: ['preflight', 'in-place', 'waves', 'judge', 'probes', 'load-balancer', 'release', 'cleanup', 'guard'],
  preflight: ['in-place', 'probes', 'release'],
  'k3s-restart': ['gentle-restart', 'waves', 'cleanup', 'load-balancer'],
  'gentle-restart': ['in-place'],
  'in-place': ['judge', 'probes', 'release', 'cleanup'],
  'pod-restart': ['judge', 'probes', 'release', 'cleanup'],
  waves: ['judge', 'probes', 'release', 'guard'],
  judge: ['probes', 'cleanup'],
  probes: ['load-balancer'],
  'load-balancer': ['release'],
  release: ['cleanup', 'guard'],
  cleanup: ['guard'],
  guard: [],
}

/** What is known of one thing. Each may use those that it names, and the ground. */
const things = {
  firewall: ['policies', 'values', 'cilium', 'flannel', 'k3s', 'pods', 'netfilter'],
  policies: ['cilium', 'flannel', 'pods', 'netfilter', 'host'],
  values: ['cilium', 'flannel', 'k3s', 'pods', 'host'],
  cilium: ['flannel', 'k3s', 'pods', 'netfilter', 'host'],
  flannel: ['k3s', 'netfilter'],
  k3s: ['datastore', 'netfilter', 'host'],
  pods: [],
  datastore: [],
  netfilter: [],
  host: [],
}

const ground = { 'earlier-releases': ['steps', 'facts'], steps: ['facts'], facts: [] }

export const levels: Record<string, string[]>[] = [work, things, ground]

export const folderOf = (path: string): string | undefined => /^src\/cluster\/([^/]+)/.exec(path)?.[1]

export function mayUse(folder: string, used: string): boolean {
  const at = levels.findIndex((level) => folder in level)
  if (at < 0) return false
  return folder === used || levels[at][folder].includes(used) || levels.slice(at + 1).some((level) => used in level)
}
