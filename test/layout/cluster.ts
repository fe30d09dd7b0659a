/** What each folder of src/cluster/ may use, top first: docs/code.md#inside-srccluster */

/** What is done with several things. Each may use those that it names, and all of the two tables below. */
const work = {
  collect: ['stuck', 'flows', 'chart', 'in-place', 'probes', 'load-balancer', 'guard'],
  recovery: ['in-place', 'probes', 'release', 'guard'],
  stuck: ['pod-restart', 'guard'],
  'take-over': ['chart', 'in-place', 'cleanup'],
  install: ['chart', 'preflight', 'pod-restart', 'agents', 'release', 'cleanup'],
  flows: ['chart', 'stages', 'probes'],
  chart: ['stages', 'release'],
  stages: ['preflight', 'probes', 'load-balancer', 'agents', 'release', 'cleanup', 'guard'],
  preflight: ['in-place', 'probes', 'agents', 'release'],
  'in-place': ['probes', 'cleanup'],
  'pod-restart': ['probes', 'agents', 'release', 'cleanup'],
  'k3s-restart': ['cleanup'],
  probes: ['load-balancer'],
  'load-balancer': ['release'],
  agents: ['release', 'cleanup', 'guard'],
  release: [],
  cleanup: ['guard'],
  guard: [],
}

/** What is known of one thing. Each may use those that it names, and the ground. */
const things = {
  policies: ['cilium', 'flannel', 'cni', 'netfilter'],
  values: ['cilium', 'kube-proxy', 'flannel', 'k3s', 'pods', 'cni', 'host'],
  cilium: ['flannel', 'pods', 'netfilter', 'host'],
  'kube-proxy': ['netfilter'],
  'kube-router': ['k3s', 'netfilter'],
  flannel: ['k3s', 'netfilter'],
  k3s: ['datastore', 'cni', 'netfilter', 'host'],
  pods: [],
  datastore: [],
  cni: [],
  netfilter: [],
  host: [],
}

const ground = { steps: ['facts'], facts: [] }

export const levels: Record<string, string[]>[] = [work, things, ground]

export const folderOf = (path: string): string | undefined => /^src\/cluster\/([^/]+)/.exec(path)?.[1]

export function mayUse(folder: string, used: string): boolean {
  const at = levels.findIndex((level) => folder in level)
  if (at < 0) return false
  return folder === used || levels[at][folder].includes(used) || levels.slice(at + 1).some((level) => used in level)
}
