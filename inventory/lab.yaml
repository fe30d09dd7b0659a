# yaml-language-server: $schema=./schema.json
#
# The practice cluster of `migrate lab up`: three servers and one agent, named "lab". `lab up` writes its own inventory.yaml.
# Copy this file to try other settings of Cilium:
#   migrate lab exec -- migrate plan -i inventory/lab.yaml
cluster:
  name: lab
ssh:
  user: root
  identityFile: /var/lib/cni-migrate-lab/lab/id_ed25519
  knownHostsFile: /var/lib/cni-migrate-lab/lab/known_hosts
nodes:
  - { name: s1, role: server, address: 192.168.77.11 }
  - { name: s2, role: server, address: 192.168.77.12 }
  - { name: s3, role: server, address: 192.168.77.13 }
  - { name: a1, role: agent, address: 192.168.77.21 }
cilium:
  # The version that the practice cluster reports.
  version: 1.17.6
stateDir: /var/lib/cni-migrate-lab/lab/.migrate
