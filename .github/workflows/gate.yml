# One run of the gate, for real.yml and release.yml. Its file is kept, also of a run that failed.
name: gate
on:
  workflow_call:
    inputs:
      options:
        type: string
        required: true

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      OPTIONS: ${{ inputs.options }}
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 24
      - run: npm ci
      # A node that is a container can't load them.
      - run: sudo modprobe -a br_netfilter overlay vxlan wireguard ip_set xt_set xt_socket sch_ingress cls_bpf
      # The nodes of a practice cluster need root.
      - run: |
          read -ra options <<< "$OPTIONS"
          sudo env "PATH=$PATH" npm run gate -- "${options[@]}"
      - if: always()
        run: |
          mkdir result
          git ls-files --modified --others bench/gate/results | xargs -r cp -t result
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: gate ${{ inputs.options }}
          path: result
