# The tests that take too long for `npm test`. They run on the imitation of K3s.
name: drills
on:
  schedule:
    - cron: '17 3 * * 0'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  drill:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        tests:
          - --project drill --shard 1/3
          - --project drill --shard 2/3
          - --project drill --shard 3/3
          - --project standin
    steps:
      - uses: actions/checkout@v6
        with:
          # Earlier releases come from the history.
          fetch-depth: 0
      - uses: actions/setup-node@v6
        with:
          node-version: 24
      - run: npm ci
      # The nodes of a practice cluster need root.
      - run: sudo env "PATH=$PATH" CI=true ALL_RELEASES=1 npx vitest run ${{ matrix.tests }}

  arm64:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 24
      - run: npm ci
      - run: sudo apt-get update && sudo apt-get install --yes qemu-user
      - run: npx node test/node-program.ts arm64
