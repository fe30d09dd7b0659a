# Migrations and runbooks on released versions of K3s and Cilium.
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
  runbooks:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        k3s: [v1.34, v1.35, v1.36]
        # The files in which pods restart. The cells below run all files.
        cilium: [1.18.12]
        files: [crash-loop default-k3s etcd kube-proxy-replacement migration policies power-off runbooks]
        include:
          - { k3s: v1.34, cilium: 1.19.4, files: real.test }
          - { k3s: v1.34, cilium: 1.19.11, files: real.test }
          - { k3s: v1.35, cilium: 1.20.5, files: real.test }
          - { k3s: v1.36, cilium: 1.20.5, files: real.test }
          - { k3s: v1.36, cilium: 1.20.5, files: in-place, servers: 3 }
          - { k3s: v1.36, cilium: 1.20.5, files: vm.real, kernel: debian-11 }
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 24
      - run: npm ci
      - run: |
          sed 's/^  version:.*/  version: ${{ matrix.cilium }}/' inventory/example.yaml > real.yaml
      - run: curl --fail --silent --show-error --location --output install-k3s.sh https://get.k3s.io
      - if: matrix.files == 'real.test'
        run: |
          curl --fail --silent --show-error --location --output metallb.yaml \
            "https://raw.githubusercontent.com/metallb/metallb/$METALLB/config/manifests/metallb-native.yaml"
          for part in controller speaker; do
            docker pull --quiet "quay.io/metallb/$part:$METALLB"
            docker save --output "metallb-$part.tar" "quay.io/metallb/$part:$METALLB"
          done
      # The nodes of a practice cluster need root.
      - run: |
          sudo env "PATH=$PATH" REAL_K3S=${{ matrix.k3s }} REAL_SERVERS=${{ matrix.servers || 1 }} \
            REAL_KERNEL=${{ matrix.kernel || 'debian-12' }} \
            "REAL_INVENTORY=$PWD/real.yaml" "REAL_INSTALL_SH=$PWD/install-k3s.sh" "REAL_METALLB=$PWD/metallb.yaml" \
            "REAL_METALLB_IMAGES=$PWD/metallb-controller.tar:$PWD/metallb-speaker.tar" \
            npm run test:real -- ${{ matrix.files }}
