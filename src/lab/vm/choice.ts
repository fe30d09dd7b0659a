import { InputError } from '../../base/errors.ts'
import { byNode } from '../layout.ts'

/** The releases of Debian whose kernels `--vm` knows by name. */
export const debianKernels = {
  'debian-11': { suite: 'bullseye', linux: '5.10' },
  'debian-12': { suite: 'bookworm', linux: '6.1' },
  'debian-13': { suite: 'trixie', linux: '6.12' },
} as const
export type DebianKernel = keyof typeof debianKernels
export const defaultKernel: DebianKernel = 'debian-12'
export const isDebianKernel = (name: string): name is DebianKernel => Object.hasOwn(debianKernels, name)

/** The nodes that are to be virtual machines: for a node's name or `all`, the name of a kernel or its file. */
export type VmChoice = ReadonlyMap<string, string>

/** Adds one `--vm NODE[=KERNEL]`. @throws InputError when it has another form, or names a node again */
export function addVm(text: string, others: VmChoice = new Map()): VmChoice {
  const [, node, kernel = defaultKernel] = /^(all|[sa]\d{1,3})(?:=(.+))?$/.exec(text) ?? []
  if (node === undefined) {
    throw new InputError(`--vm ${text}: expected a node of the lab, or NODE=KERNEL`, {
      next: 'Servers are s1, s2, ... and agents a1, a2, ... For example: --vm a1, --vm a1=debian-11, --vm all=/boot/vmlinuz',
    })
  }
  if (others.has(node)) throw new InputError(`--vm names ${node} twice`, { next: 'Leave out one of them.' })
  return new Map([...others, [node, kernel]])
}

/** The kernel of each node that is a virtual machine. @throws InputError for a node that the lab does not have */
export const kernelsOfNodes = (choice: VmChoice, nodes: readonly { name: string }[]): Map<string, string> =>
  byNode('--vm', choice, nodes)
