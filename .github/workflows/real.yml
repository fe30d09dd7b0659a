# The gate over releases and networks, and the tests that need a cluster of their own.
name: real
on:
  schedule:
    - cron: '17 3 * * 6'
  workflow_dispatch:

permissions:
  contents: read

env:
  METALLB: v0.15.3

jobs:
  gate:
    strategy:
      fail-fast: false
      matrix:
        options:
          - --k3s v1.34 --cilium 1.19.4
          - --k3s v1.34 --cilium 1.19.4 --seed 1
          - --k3s v1.34 --cilium 1.19.4 --seed 2
          - --k3s v1.34 --cilium 1.19.4 --seed 3
          - --k3s v1.35 --cilium 1.19.11
          - --k3s v1.36 --cilium 1.20.5
          - --k3s v1.36 --cilium 1.20.5 --servers 3
          - --k3s v1.36 --cilium 1.20.5 --dual-stack
          - --k3s v1.36 --cilium 1.20.5 --flannel-backend host-gw
          - --k3s v1.36 --cilium 1.20.5 --flannel-backend host-gw --dual-stack
          - --k3s v1.36 --cilium 1.20.5 --flannel-backend wireguard-native
    uses: ./.github/workflows/gate.yml
    with:
      options: ${{ matrix.options }}

  own-cluster:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        # A job for each file, so that one which fails hides no other.
        file:
          - crash-loop
          - default-k3s
          - fleet
          - flows
          - hosts
          - in-place-faults
          - living
          - metallb
          - migration
          - moved-pods
          - policies
          - power-off
          - quiet-trial
          - runbooks
          - vm
          - wary-servers
        wireguard: ['']
        include:
          - file: hosts
            wireguard: '1'
    steps:
      - uses: actions/checkout@v6
        with:
          # moved-pods runs an earlier release.
          fetch-depth: 0
      - uses: actions/setup-node@v6
        with:
          node-version: 24
      - run: npm ci
      - run: |
          sed 's/^  version:.*/  version: 1.19.4/' inventory/example.yaml > real.yaml
      - if: matrix.file == 'default-k3s'
        run: curl --fail --silent --show-error --location --output install-k3s.sh https://get.k3s.io
      - if: matrix.file == 'metallb'
        run: |
          curl --fail --silent --show-error --location --output metallb.yaml \
            "https://raw.githubusercontent.com/metallb/metallb/$METALLB/config/manifests/metallb-native.yaml"
          for part in controller speaker; do
            docker pull --quiet "quay.io/metallb/$part:$METALLB"
            docker save --output "metallb-$part.tar" "quay.io/metallb/$part:$METALLB"
          done
      # Ubuntu 24.04's OpenSSH is too old to penalise a client.
      - if: matrix.file == 'wary-servers'
        run: |
          sudo apt-get update
          sudo apt-get install --yes mariadb-server mariadb-client
          "$CONDA/bin/conda" create --yes --prefix /opt/openssh --override-channels --channel conda-forge 'openssh>=10'
      # The nodes of a practice cluster need root.
      - run: |
          sudo env "PATH=$PATH" REAL_K3S=v1.34 "REAL_INVENTORY=$PWD/real.yaml" "REAL_INSTALL_SH=$PWD/install-k3s.sh" \
            "REAL_METALLB=$PWD/metallb.yaml" "REAL_METALLB_IMAGES=$PWD/metallb-controller.tar:$PWD/metallb-speaker.tar" \
            REAL_SSHD=/opt/openssh/bin/sshd REAL_WIREGUARD=${{ matrix.wireguard }} \
            npm run test:real -- lab/${{ matrix.file }}.real
