import type { Cause } from './diagnosis.ts'

export const maskedClient: Cause = {
  id: 'masked-client',
  title: "a node replaces the client's address, so the policy that allows the client does not match",
  what: "With externalTrafficPolicy: Cluster, the node that receives a connection passes it on under an address of its own. If the server's pod is on another node, the policy there sees that address, and not the client's.",
  move: 'keeps-it',
  explains: ({ maskedAs }) => maskedAs !== null,
  isCertain: ({ trace }) => Boolean(trace?.refuser),
  disproof: "the connections still fail when the server sees the client's own address",
  advice: (explained) =>
    [...new Set(explained.flatMap(({ service }) => service ?? []))].map((service) => {
      const [namespace, name] = service.split('/')
      return {
        text: `Let ${service} keep the addresses of its clients:`,
        warning: 'only nodes with a pod of this Service then answer for it',
        command: `kubectl -n ${namespace} patch service ${name} -p '{"spec":{"externalTrafficPolicy":"Local"}}'`,
      }
    }),
  source: 'docs/policies.md',
}
