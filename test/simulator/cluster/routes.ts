import { cached } from '../../../src/base/cached.ts'
import type { Network, NodeState } from './state.ts'

const destinationOf = cached((route) => route.slice(0, route.indexOf(' ')))
const deviceOf = cached((route) => / dev (\S+)/.exec(route)?.[1] ?? '')

export const routeTo = ({ routes }: NodeState, destination: string): string | undefined =>
  routes.find((one) => destinationOf(one) === destination)

/** `ip route replace`. False: its interface does not exist. */
export function replaceRoute(node: NodeState, route: string): boolean {
  const device = deviceOf(route)
  if (!node.links.some(({ name }) => name === device)) return false
  if (!node.routes.includes(route))
    node.routes = [...node.routes.filter((one) => destinationOf(one) !== destinationOf(route)), route]
  return true
}

/** As `ip route` lists what this line has set. */
function listed(line: string): string {
  const [, to, protocol = '', via = '', device, rest] =
    /^route replace (\S+)( proto \S+)?( via \S+)?( dev \S+)(.*)$/.exec(line) ?? []
  return `${to}${via}${device}${protocol}${via === '' ? ' scope link' : ''}${rest}`
}

const routesOf = cached((batch) =>
  batch
    .split('\n')
    .filter((line) => !line.includes(' table '))
    .map(listed),
)

/** `ip -force -batch` with lines that replace routes. Only the main table is simulated. False: a line failed. */
export const replaceRoutes = (node: NodeState, batch: string): boolean =>
  routesOf(batch)
    .map((route) => replaceRoute(node, route))
    .every(Boolean)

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
