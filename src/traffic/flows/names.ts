/** Names that outlive pods. Pure. */
import type { RecordedFlow } from './facts.ts'

type Target = Pick<RecordedFlow, 'server' | 'port' | 'protocol' | 'ipv6'>

/** `shop/db:5432/tcp`, and over IPv6 `shop/db:5432/tcp6` */
export const serverName = ({ server, port, protocol, ipv6 }: Target): string =>
  `${server.name}${port === null ? '' : `:${port}`}/${protocol}${ipv6 ? '6' : ''}`

/** `shop/web -> shop/db:5432/tcp` */
export const flowName = (flow: RecordedFlow): string => `${flow.client.name} -> ${serverName(flow)}`
