import type { Network, NodeState } from './state.ts'

const destinationOf = (route: string): string => route.slice(0, route.indexOf(' '))

/** `ip route replace`. False: its interface does not exist. */
export function replaceRoute(node: NodeState, route: string): boolean {
  const [, device] = / dev (\S+)/.exec(route) ?? []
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

/** `ip -force -batch` with lines that replace routes. Only the main table is simulated. False: a line failed. */
export const replaceRoutes = (node: NodeState, batch: string): boolean =>
  batch
    .split('\n')
    .filter((line) => !line.includes(' table '))
    .map((line) => replaceRoute(node, listed(line)))
    .every(Boolean)

/** Both networks have routes for K3s' range. The longest prefix wins. */
export function routedBy({ routes }: NodeState, address: string): Network | null {
  const dot = address.lastIndexOf('.')
  const [range, half] = [address.slice(0, dot), Number(address.slice(dot + 1)) & 128]
  const to = (destination: string) => routes.find((one) => one.startsWith(destination))
  const route = to(`${range}.${half}/25 `) ?? to(`${range}.0/24 `)
  if (route === undefined) return null
  return / dev (cilium_host|eth0)/.test(route) ? 'cilium' : 'flannel'
}
