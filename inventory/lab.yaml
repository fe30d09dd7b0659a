# yaml-language-server: $schema=./schema.json
#
# An inventory for the practice cluster that `migrate lab up` creates by default. It is named "lab", and has three servers
# and one agent. You do not need this file to practise, because `lab up` writes an inventory.yaml of its own.
# To try other settings of Cilium, edit a copy of this file, and name your copy after -i:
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
  # The version of Cilium that the practice cluster's stand-in imitates.
  version: 1.17.6
stateDir: /var/lib/cni-migrate-lab/lab/.migrate
