import { cached } from '../../../src/base/cached.ts'
import type { Network, NodeState } from './state.ts'

const destinationOf = cached((route) => route.slice(0, route.indexOf(' ')))
const deviceOf = cached((route) => / dev (\S+)/.exec(route)?.[1] ?? '')

export const routeTo = ({ routes }: NodeState, destination: string): string | undefined =>
  routes.find((one) => destinationOf(one) === destination)

/** `ip route replace` for each. False: the interface of one does not exist. */
export function replaceEach(node: NodeState, routes: readonly string[]): boolean {
  const [links, there] = [new Set(node.links.map(({ name }) => name)), new Set(node.routes)]
  const possible = routes.filter((route) => links.has(deviceOf(route)))
  const added = new Map(possible.filter((route) => !there.has(route)).map((route) => [destinationOf(route), route]))
  if (added.size > 0) node.routes = [...node.routes.filter((one) => !added.has(destinationOf(one))), ...added.values()]
  return possible.length === routes.length
}

export const replaceRoute = (node: NodeState, route: string): boolean => replaceEach(node, [route])

/** As `ip route` lists what this line has set. */
function listed(line: string): string {
  const [, to, protocol = '', via = '', device = ' dev eth0', rest] =
    /^route replace (\S+)( proto \S+)?( via \S+)?( dev \S+)?(.*)$/.exec(line) ?? []
  return `${to}${via}${device}${protocol}${via === '' ? ' scope link' : ''}${rest}`
}

const routesOf = cached((batch) =>
  batch
    .split('\n')
    .filter((line) => !line.includes(' table '))
    .map(listed),
)

/** The batch that these routes have. A keeper sets its batch every second, and a change of routes makes a new list. */
const applied = new WeakMap<readonly string[], string>()

/** `ip -force -batch` with lines that replace routes. Only the main table is simulated. False: a line failed. */
export function replaceRoutes(node: NodeState, batch: string): boolean {
  if (applied.get(node.routes) === batch) return true
  const isWhole = replaceEach(node, routesOf(batch))
  if (isWhole) applied.set(node.routes, batch)
  return isWhole
}

const rangesOf = cached((address) => {
  const dot = address.lastIndexOf('.')
  const range = address.slice(0, dot)
  return { half: `${range}.${Number(address.slice(dot + 1)) & 128}/25`, whole: `${range}.0/24` }
})

/** Both networks have routes for K3s' range. The longest prefix wins. */
export function routedBy(node: NodeState, address: string): Network | null {
  const { half, whole } = rangesOf(address)
  const route = routeTo(node, half) ?? routeTo(node, whole)
  if (route === undefined) return null
  return ['cilium_host', 'eth0'].includes(deviceOf(route)) ? 'cilium' : 'flannel'
}
