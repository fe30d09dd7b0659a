import {
  app,
  type Peer,
  type PolicyPort,
  type PolicySpec,
  type Selector,
  tcpPort as tcp,
  toDns,
  toInternet,
} from './manifests.ts'

const team = (name: string): Selector => ({ matchLabels: { team: name } })

/**
 * Fifteen policies of one namespace, of all the kinds that were recorded on a real cluster. No ipBlock contains an
 * address of a pod or a node: Cilium would no longer match them, and the workload would behave differently after a
 * migration.
 * @param neighbour the namespace whose clients are allowed
 * @param closed whether egress is restricted too
 */
export function policiesOf(neighbour: string, namespace: string, closed: boolean): Record<string, PolicySpec> {
  const ingress = (podSelector: Selector, rule: { from?: Peer[]; ports?: PolicyPort[] }): PolicySpec => ({
    podSelector,
    policyTypes: ['Ingress'],
    ingress: [rule],
  })
  const egress = (podSelector: Selector, rule: { to?: Peer[]; ports?: PolicyPort[] }): PolicySpec => ({
    podSelector,
    policyTypes: ['Egress'],
    egress: [rule],
  })
  return {
    'default-deny': { podSelector: {}, policyTypes: closed ? ['Ingress', 'Egress'] : ['Ingress'] },
    'allow-web-from-cli': ingress(app('web'), { from: [{ podSelector: app('cli') }], ports: [tcp(8080)] }),
    'allow-web-from-probe': ingress(app('web'), {
      from: [{ namespaceSelector: team('edge'), podSelector: app('probe') }],
    }),
    'allow-web-named-port': ingress(app('web'), {
      from: [{ namespaceSelector: team(neighbour) }],
      ports: [tcp('web')],
    }),
    'allow-neighbour': ingress(app('web'), {
      from: [{ namespaceSelector: team(neighbour), podSelector: app('cli') }],
    }),
    'allow-multi': ingress(
      { matchExpressions: [{ key: 'role', operator: 'In', values: ['server', 'client'] }] },
      {
        from: [
          { podSelector: { matchLabels: { role: 'client' } } },
          {
            namespaceSelector: { matchExpressions: [{ key: 'team', operator: 'In', values: [neighbour, namespace] }] },
            podSelector: app('cli'),
          },
          { ipBlock: { cidr: '192.0.2.0/24' } },
        ],
        ports: [tcp(9090), { port: 5353, protocol: 'UDP' }],
      },
    ),
    'allow-office': ingress(app('web'), {
      from: [{ ipBlock: { cidr: '203.0.113.0/24', except: ['203.0.113.128/25'] } }],
      // Not the port behind the NodePort, which the office would lose in a move.
      ports: [tcp(8443)],
    }),
    'port-only': ingress(app('web'), { ports: [tcp(9191)] }),
    'selects-nothing': ingress(app('ghost'), {}),
    'cli-egress-dns': egress(app('cli'), toDns),
    'cli-egress-web': egress(app('cli'), { to: [{ podSelector: app('web') }], ports: [tcp(8080), tcp(9090)] }),
    'cli-egress-teams': egress(app('cli'), { to: [{ namespaceSelector: {} }] }),
    'web-egress-dns': egress(app('web'), toDns),
    'web-egress-out': egress({ matchLabels: { role: 'server' } }, toInternet),
    'probe-open': { podSelector: app('probe'), policyTypes: ['Ingress', 'Egress'], ingress: [{}], egress: [{}] },
  }
}
