# Migrations and runbooks on released versions of K3s and Cilium.
name: real
on:
  schedule:
    - cron: '17 3 * * 6'
  workflow_dispatch:

jobs:
  runbooks:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        k3s: [v1.34, v1.35, v1.36]
        cilium: [1.18.6, 1.19.11, 1.20.5]
        # It cuts pods off from the nodes beside ServiceLB, unless migrate prevents that.
        include:
          - { k3s: v1.34, cilium: 1.19.4 }
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 24
      - run: npm ci
      - run: |
          sed 's/^  version:.*/  version: ${{ matrix.cilium }}/' inventory/example.yaml > real.yaml
      - run: curl --fail --silent --show-error --location --output install-k3s.sh https://get.k3s.io
      # The nodes of a practice cluster need root.
      - run: sudo env "PATH=$PATH" REAL_K3S=${{ matrix.k3s }} "REAL_INVENTORY=$PWD/real.yaml" "REAL_INSTALL_SH=$PWD/install-k3s.sh" npm run test:real
