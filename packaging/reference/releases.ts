/** The table of Cilium's releases in docs/reference/releases.md. */
import { type Linux, minorOf, series } from '../../src/cluster/cilium/release-table.ts'
import { table } from './markdown.ts'

const linuxText = ({ kernel, rhel }: Linux): string =>
  `${minorOf(kernel)}${rhel ? `, or the kernel of RHEL ${rhel.release}` : ''}`

export const releaseTable = (): string =>
  table(
    ['Cilium', 'Cilium tests it with Kubernetes', 'needs Linux', 'with `gatewayAPI`, needs the Gateway API'],
    series
      .toReversed()
      .map(({ newest, kubernetes: [first, last], linux, gatewayApi }) => [
        `${minorOf(newest)}${newest.includes('-') ? ' (pre-release)' : ''}`,
        `1.${first} to 1.${last}`,
        linuxText(linux),
        gatewayApi.release,
      ]),
  )
