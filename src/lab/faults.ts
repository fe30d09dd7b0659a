import { InputError } from '../base/errors.ts'

/** What `migrate lab break` can do to any node. */
export const mishaps = ['power-off', 'power-on', 'cut-off']

/**
 * Its other faults. A fault is a file in /var/lib/migrate-lab/faults on the node,
 * which a kit's K3s reads.
 */
export const faults = {
  'reject-gap': {
    does: 'at each sync, kube-router refuses allowed connections for this many seconds',
    value: '2',
  },
  'snapshot-fails': { does: '`k3s etcd-snapshot save` exits 0 but writes no snapshot', value: '' },
  'cilium-crash': {
    does: "the Cilium agent crashes again and again; with =link-down it first sets the node's uplink DOWN",
    value: '',
  },
} as const satisfies Record<string, { does: string; value: string }>

export type FaultName = keyof typeof faults

export interface Fault {
  name: FaultName
  /** The content of its file. */
  value: string
}

/** Parses `NAME` or `NAME=VALUE`. @throws InputError when there is no such fault */
export function parseFault(text: string): Fault {
  const [name = '', ...value] = text.split('=')
  if (!Object.hasOwn(faults, name)) {
    const known = [...mishaps, ...Object.keys(faults)].join(', ')
    throw new InputError(`there is no fault "${name}"`, { next: `Use one of: ${known}` })
  }
  const fault = name as FaultName
  return { name: fault, value: value.length > 0 ? value.join('=') : faults[fault].value }
}
