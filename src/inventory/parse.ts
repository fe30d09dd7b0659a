import ipaddr from 'ipaddr.js'
import { limits, refusePast } from '../base/files/limits.ts'
import { textOf } from '../base/files/text.ts'
import { mistakes, parseYamlFile } from '../base/files/yaml.ts'
import { memoized } from '../base/yaml-text.ts'
import { refuseLaterFormat } from '../engine/formats.ts'
import { parseMove } from './move.ts'
import { checkedBy, keysOf, type Problem, problemsError } from './problems.ts'
import { type InventoryFile, inventorySchema } from './schema.ts'

export const inventoryKeys = keysOf(inventorySchema)

export function isInventory(value: unknown): boolean {
  const { data } = inventorySchema.safeParse(value)
  return data !== undefined && contradictions(data).length === 0
}

/** Finds problems that are not in the text, such as missing files. */
export type ExtraRule = (inventory: InventoryFile) => Problem[]

/**
 * Parses and checks an inventory.
 * @param file its name, for errors
 * @throws InputError with one line for each problem: `file:line:column key: what was found; what was expected`
 */
export function parseInventory(bytes: Uint8Array, file: string, extra: ExtraRule = () => []): InventoryFile {
  refusePast(limits.yamlBytes, bytes.length, file)
  const text = textOf(bytes, file)
  const inventory = bySchema(text, file)
  const problems = [...contradictions(inventory), ...extra(inventory)]
  if (problems.length === 0) return inventory
  throw problemsError(parseYamlFile(text, file), problems, adviceFor(file))
}

const adviceFor = (file: string): string => `Fix ${file}. docs/inventory.md explains every key`

/** Each call of the library reads the inventory again. */
const bySchema = memoized((text, file): InventoryFile => {
  const next = adviceFor(file)
  const yaml = parseYamlFile(text, file, next)
  const { value } = yaml
  if (value === null) throw mistakes([`${file}:1:1 the file is empty; expected an inventory`], next)
  refuseLaterFormat('inventory', file, value)
  const { nodes } = Object(value)
  if (Array.isArray(nodes)) refusePast(limits.hosts, nodes.length, file)
  const plain = checkedBy(inventorySchema, yaml, next)
  const { values = {} } = Object(yaml.helmValue()).cilium
  return checkedBy(inventorySchema, yaml, next, { ...plain, cilium: { ...plain.cilium, values } })
})

/**
 * Values that are valid alone but not together. Pre-flight checks what only the cluster knows, such as its IP ranges.
 */
function contradictions(inventory: InventoryFile): Problem[] {
  return [...duplicates(inventory), ...roles(inventory), ...ranges(inventory), ...approvers(inventory)]
}

function duplicates({ nodes, ssh }: InventoryFile): Problem[] {
  const problems: Problem[] = []
  const firsts = { name: new Map<string, number>(), address: new Map<string, number>() }
  for (const [index, node] of nodes.entries()) {
    const check = (key: 'name' | 'address', value: string, own: string): void => {
      const first = firsts[key].get(value)
      if (first === undefined) return void firsts[key].set(value, index)
      const text = `nodes[${first}] has the ${key} ${node[key]} too; give each node its own ${own}`
      problems.push({ path: ['nodes', index, key], text })
    }
    check('name', node.name, 'name')
    // Nodes may share an address when SSH reaches them on different ports.
    const endpoint = `${normal(node.address)} ${node.ssh?.port ?? ssh.port ?? 22} ${node.ssh?.proxyJump ?? ssh.proxyJump ?? ''}`
    check('address', endpoint, 'address or ssh.port')
  }
  return problems
}

/** The same text for equal addresses, such as 2001:db8::1 and 2001:db8:0:0:0:0:0:1. */
function normal(address: string): string {
  return ipaddr.isValid(address) ? ipaddr.process(address).toString() : address.toLowerCase()
}

function roles({ nodes, lifeboat, canary }: InventoryFile): Problem[] {
  const servers = nodes.filter((node) => node.role === 'server').map((node) => node.name)
  if (servers.length === 0) return [{ path: ['nodes'], text: 'no node is a server; set role: server on at least one' }]
  if (lifeboat !== undefined && !servers.includes(lifeboat)) {
    const why = nodes.some((node) => node.name === lifeboat) ? 'is an agent' : 'is not in nodes'
    return [{ path: ['lifeboat'], text: `${lifeboat} ${why}; expected a server: ${servers.join(', ')}` }]
  }
  const others = nodes.map((node) => node.name).filter((name) => name !== (lifeboat ?? servers.at(-1)))
  if (canary === undefined || others.includes(canary)) return []
  const why = nodes.some((node) => node.name === canary)
    ? 'is the lifeboat (the server that gets Cilium last)'
    : 'is not in nodes'
  return [
    { path: ['canary'], text: `${canary} ${why}; expected another node: ${others.join(', ') || '(there is none)'}` },
  ]
}

function approvers({ approvals }: InventoryFile): Problem[] {
  if (approvals === undefined) return []
  const { keys, needed } = approvals
  const names = Object.keys(keys)
  const owner = (key: string | undefined) => names.find((name) => keys[name] === key)
  const twice = names.filter((name) => owner(keys[name]) !== name)
  const problems = twice.map((name) => ({
    path: ['approvals', 'keys', name],
    text: `${owner(keys[name])} has the same key; one person can't approve twice`,
  }))
  const text = `approvals.keys lists only ${names.length}; expected at most ${names.length}`
  return needed > names.length ? [...problems, { path: ['approvals', 'needed'], text }] : problems
}

function ranges({ nodes, cilium }: InventoryFile): Problem[] {
  if (parseMove(cilium.podCidr).kind === 'in-place') return []
  const [network, bits] = ipaddr.IPv4.parseCIDR(cilium.podCidr)
  const texts: string[] = []
  // Cilium cuts a /24 out of the pool for each node.
  if (bits > 24 || 2 ** (24 - bits) < nodes.length)
    texts.push(
      `is too small for ${nodes.length} nodes, which need a /24 each; choose a larger range, such as 10.52.0.0/16`,
    )
  for (const { name, address } of nodes) {
    if (ipaddr.IPv4.isValidFourPartDecimal(address) && ipaddr.IPv4.parse(address).match(network, bits))
      texts.push(`contains ${address}, the address of ${name}; choose a range that nothing else uses`)
  }
  return texts.map((text) => ({ path: ['cilium', 'podCidr'], text: `${cilium.podCidr} ${text}` }))
}
