# One slow test or one story of the core, for drills.yml, real.yml and release.yml. What it records is kept as a patch, also if it failed.
name: slow test
on:
  workflow_call:
    inputs:
      test:
        type: string
        required: true
      k3s:
        type: string
        default: v1.34
      cilium:
        type: string
        default: 1.20.6

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    env:
      TEST: ${{ inputs.test }}
      K3S: ${{ inputs.k3s }}
      CILIUM: ${{ inputs.cilium }}
      METALLB: v0.15.3
    steps:
      - uses: actions/checkout@v6
        with:
          # Earlier releases come from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm ci
      # A node that is a container can't load them.
      - run: sudo modprobe -a br_netfilter overlay vxlan wireguard ip_set xt_set xt_socket sch_ingress cls_bpf
      - if: inputs.test == 'real/metallb'
        run: |
          curl --fail --silent --show-error --location --output metallb.yaml \
            "https://raw.githubusercontent.com/metallb/metallb/$METALLB/config/manifests/metallb-native.yaml"
          for part in controller speaker; do
            docker pull --quiet "quay.io/metallb/$part:$METALLB"
            docker save --output "metallb-$part.tar" "quay.io/metallb/$part:$METALLB"
          done
      - if: inputs.test == 'gate/usual'
        run: |
          mkdir "$RUNNER_TEMP/add-ons" && cd "$RUNNER_TEMP/add-ons"
          get() { curl --fail --silent --show-error --location --output "$1" "$2"; }
          get metallb-native.yaml "https://raw.githubusercontent.com/metallb/metallb/$METALLB/config/manifests/metallb-native.yaml"
          get argocd-core-install.yaml https://raw.githubusercontent.com/argoproj/argo-cd/v3.5.1/manifests/core-install.yaml
          sed -i 's/imagePullPolicy: Always/imagePullPolicy: IfNotPresent/' argocd-core-install.yaml
          docker run --rm ghcr.io/fluxcd/flux-cli:v2.9.0 install --export --components source-controller,helm-controller > flux-install.yaml
          images="$(sed -n 's/^[ -]*image: \(.*:.*\)/\1/p' ./*.yaml | sort -u) postgres:15 ghcr.io/kube-vip/kube-vip:v1.2.2
            quay.io/cilium/hubble-relay:v$CILIUM quay.io/cilium/certgen:v0.4.3 cr.yandex/crp9ftr22d26age3hulg/csi-s3:0.43.7
            registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.17.0"
          for image in $images; do docker pull --quiet "$image"; done
          docker save --output add-ons.tar $images
      - if: inputs.test == 'real/gateway-api'
        run: |
          for release in v1.0.0 v1.4.1 v1.5.1; do
            curl --fail --silent --show-error --location --create-dirs --output "$RUNNER_TEMP/gateway-api/$release-standard.yaml" \
              "https://github.com/kubernetes-sigs/gateway-api/releases/download/$release/standard-install.yaml"
          done
      # Ubuntu 24.04's OpenSSH is too old to penalise a client.
      - if: inputs.test == 'real/wary-servers'
        run: |
          sudo apt-get update
          sudo apt-get install --yes mariadb-server mariadb-client
          "$CONDA/bin/conda" create --yes --prefix /opt/openssh --override-channels --channel conda-forge 'openssh>=10'
      - id: test
        run: |
          sudo env "PATH=$PATH" CI=true ALL_RELEASES=1 "REAL_K3S=$K3S" "REAL_CILIUM=$CILIUM" \
            REAL_SSHD=/opt/openssh/bin/sshd "REAL_GATEWAY_API=$RUNNER_TEMP/gateway-api" \
            "REAL_METALLB=$PWD/metallb.yaml" "REAL_METALLB_IMAGES=$PWD/metallb-controller.tar:$PWD/metallb-speaker.tar" \
            "REAL_ADD_ONS=$RUNNER_TEMP/add-ons" npm run test:slow -- --yes "$TEST"
      - if: always()
        id: record
        run: |
          git add test/slow/record.json bench/gate/results
          git diff --cached > record.patch
          echo "name=${TEST/\//-} $K3S $CILIUM" >> "$GITHUB_OUTPUT"
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: ${{ steps.record.outputs.name }}
          path: record.patch
