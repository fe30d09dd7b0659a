# The tests that take too long for every change. They run on the stand-in for K3s.
name: drills
on:
  schedule:
    - cron: '17 3 * * 0'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  drill:
    strategy:
      fail-fast: false
      matrix:
        test:
          - drill/guard-machine
          - drill/installed
          - drill/orders
          - drill/update
          - drill/vm
    uses: ./.github/workflows/slow-test.yml
    with:
      test: ${{ matrix.test }}

  standin:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm ci
      - run: sudo env "PATH=$PATH" CI=true npx vitest run --project standin

  arm64:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm ci
      - run: sudo apt-get update && sudo apt-get install --yes qemu-user
      - run: npx node test/node-program.ts arm64
