import { both, eachIsTold, pod, policy } from '../../runbooks/spoiled.ts'

eachIsTold([
  [
    'SCTP without sctp.enabled',
    policy({ ingress: [{ ports: [{ protocol: 'SCTP', port: 1 }] }], podSelector: { matchLabels: { app: 'none' } } }),
    'warns',
    /SCTP/,
  ],
  [
    'a pod with an SCTP port, without sctp.enabled',
    pod({ name: 'amf', containerPorts: [{ name: null, port: 38412, protocol: 'SCTP', hostPort: null }] }),
    'blocks',
    /shop\/amf would lose SCTP/,
  ],
  [
    'a selector for pods on the host network',
    both(
      pod({ name: 'traefik', hostNetwork: true, owner: null, labels: { app: 'traefik' } }),
      policy({
        podSelector: { matchLabels: { app: 'none' } },
        ingress: [{ from: [{ podSelector: { matchLabels: { app: 'traefik' } } }] }],
      }),
    ),
    'warns',
    /shop\/p selects shop\/traefik/,
  ],
  ['ping to pods behind a policy', policy({ podSelector: {}, ingress: [{}] }), 'warns', /Ping will be denied/],
])
