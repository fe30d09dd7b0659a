# The gate over releases and networks, and the tests that need a cluster of their own.
name: real
on:
  schedule:
    - cron: '17 3 * * 6'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  gate:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { test: gate/vxlan, k3s: v1.34, cilium: 1.19.4 }
          - { test: gate/seed-1, k3s: v1.34, cilium: 1.19.4 }
          - { test: gate/seed-2, k3s: v1.34, cilium: 1.19.4 }
          - { test: gate/seed-3, k3s: v1.34, cilium: 1.19.4 }
          - { test: gate/vxlan, k3s: v1.35, cilium: 1.19.11 }
          - { test: gate/day-after, k3s: v1.35, cilium: 1.19.11 }
          - { test: gate/day-after-without-kube-proxy, k3s: v1.35, cilium: 1.19.11 }
          - { test: gate/usual, k3s: v1.35, cilium: 1.19.11 }
          - { test: gate/from-servicelb, k3s: v1.35, cilium: 1.19.11 }
          - { test: gate/vxlan, k3s: v1.36, cilium: 1.20.5 }
          - { test: gate/three-servers, k3s: v1.36, cilium: 1.20.5 }
          - { test: gate/three-servers-seed-1, k3s: v1.36, cilium: 1.20.5 }
          - { test: gate/from-servicelb, k3s: v1.36, cilium: 1.20.5 }
          - { test: gate/vxlan-dual-stack, k3s: v1.36, cilium: 1.20.5 }
          - { test: gate/host-gw, k3s: v1.36, cilium: 1.20.5 }
          - { test: gate/host-gw-dual-stack, k3s: v1.36, cilium: 1.20.5 }
          - { test: gate/wireguard, k3s: v1.36, cilium: 1.20.5 }
          - { test: gate/old-iptables, k3s: v1.36, cilium: 1.20.5 }
    uses: ./.github/workflows/slow-test.yml
    with:
      test: ${{ matrix.test }}
      k3s: ${{ matrix.k3s }}
      cilium: ${{ matrix.cilium }}

  own-cluster:
    strategy:
      fail-fast: false
      matrix:
        test:
          - real/all-at-once
          - real/crash-loop
          - real/default-k3s
          - real/diagnose
          - real/earlier-release
          - real/firewall
          - real/fleet
          - real/flows
          - real/gateway-api
          - real/harms
          - real/hosts
          - real/hosts-wireguard
          - real/in-place-faults
          - real/jobs
          - real/left-closed
          - real/living
          - real/metallb
          - real/migration
          - real/moved-pods
          - real/one-check
          - real/piled-up
          - real/policies
          - real/power-off
          - real/quick-undo
          - real/quiet-trial
          - real/ranges
          - real/rehearse
          - real/repairs
          - real/restore
          - real/round-trip
          - real/runbooks
          - real/sick
          - real/sick-servers
          - real/slow-boot
          - real/stage-goal
          - real/ten-rollbacks
          - real/verdict
          - real/bad-values
          - real/dead-member
          - real/vm
          - real/wary-servers
          - real/way-back
          - real/watch
          - real/why-move
    uses: ./.github/workflows/slow-test.yml
    with:
      test: ${{ matrix.test }}
