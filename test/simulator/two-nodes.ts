/** The inventory file of a simulated server and agent, which move in place. More keys of `cilium` can follow. */
export const twoNodes = `cluster: { name: simulated }
accept: ['cni-renamed:/etc/cni/net.d/99-mine.conf']
nodes:
  - { name: s1, role: server, address: 192.168.77.11 }
  - { name: a1, role: agent, address: 192.168.77.12 }
cilium:
  version: 1.19.6
  podCidr: keep
`
