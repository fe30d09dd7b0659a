# What every change must pass. release.yml calls it too.
name: test
on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
  schedule:
    - cron: '17 2 * * 6'

permissions:
  contents: read

env:
  # Once a week, the tests try all their seeds and variants.
  ALL_CASES: ${{ github.event_name == 'schedule' && '1' || '' }}

concurrency:
  group: test-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  anywhere:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm cit

  nodes:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'schedule' && 180 || 90 }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm ci
      - run: sudo env "PATH=$PATH" CI=true "ALL_CASES=$ALL_CASES" npm run test:nodes -- --yes
