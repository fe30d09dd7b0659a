# The cluster that facts.json was read from: a practice cluster with a real K3s 1.34, SQLite, Traefik and ServiceLB.
# To plan its move offline: migrate plan -i inventory.yaml --facts facts.json
cluster:
  name: home-cluster
nodes:
  - { name: s1, role: server, address: 192.168.77.11 }
  - { name: a1, role: agent, address: 192.168.77.21 }
cilium:
  version: 1.20.6
  podCidr: keep
