# docs/inventory.md explains every key.
cluster:
  name: home
nodes:
  - { name: s1, role: server, address: 192.168.1.11 }
  - { name: s2, role: server, address: 192.168.1.12 }
  - { name: s3, role: server, address: 192.168.1.13 }
  - { name: a1, role: agent, address: 192.168.1.21 }
cilium:
  version: 1.20.6
  podCidr: keep
