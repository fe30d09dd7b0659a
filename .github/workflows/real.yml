# The core and the gate on chosen releases, and the tests that need a cluster of their own.
name: real
on:
  schedule:
    - cron: '17 3 * * 6'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  on-releases:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { test: core/in-place, k3s: v1.34, cilium: 1.20.6 }
          - { test: core/in-place, k3s: v1.37, cilium: 1.20.6 }
          - { test: core/runbooks, k3s: v1.34, cilium: 1.19.11 }
          - { test: core/runbooks, k3s: v1.37, cilium: 1.20.6 }
          - { test: gate/day-after, k3s: v1.35, cilium: 1.19.11 }
          - { test: gate/usual, k3s: v1.35, cilium: 1.19.11 }
          - { test: gate/from-servicelb, k3s: v1.35, cilium: 1.19.11 }
          - { test: gate/from-servicelb, k3s: v1.36, cilium: 1.20.5 }
          - { test: gate/host-gw-dual-stack, k3s: v1.36, cilium: 1.20.5 }
          - { test: gate/wireguard, k3s: v1.36, cilium: 1.20.5 }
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
          - real/dead-member
          - real/firewall
          - real/fleet
          - real/flows
          - real/gateway-api
          - real/hosts
          - real/metallb
          - real/rehearse
          - real/repairs
          - real/restore
          - real/sick
          - real/wary-servers
          - real/watch
    uses: ./.github/workflows/slow-test.yml
    with:
      test: ${{ matrix.test }}
