/** Up to 0.20.10, facts said only in a label what a path into the cluster is. These are the labels of then, and they never change. */

const kinds = { 'external address': 'load-balancer', NodePort: 'node-port', 'host port': 'host-port' } as const

interface Fields {
  kind: (typeof kinds)[keyof typeof kinds]
  service?: string
  pod?: string
}

function fieldsOfLabel(what: string): Fields {
  const [label, name] = what.split(' of ')
  const kind = Object.entries(kinds).find(([one]) => one === label)?.[1]
  // The virtual address of the API
  if (kind === undefined || name === undefined) return { kind: 'load-balancer' }
  return kind === 'host-port' ? { kind, pod: name } : { kind, service: name }
}

/** A stored path with today's fields. Those that it has win. Facts are not changed when they are opened, because a plan has their digest. */
export function withPathFields<Path extends { what: string; service?: string; pod?: string }>(path: Path) {
  return { ...fieldsOfLabel(path.what), ...path }
}
