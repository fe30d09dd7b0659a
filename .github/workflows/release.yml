# A tag v1.2.3 publishes one program for each kind of machine, and a container image, once the tests and the core have passed.
name: release
on:
  push:
    tags: ['v*']

permissions:
  contents: read

env:
  IMAGE: ghcr.io/${{ github.repository }}

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: test "v$(node -p 'require("./package.json").version')" = "$GITHUB_REF_NAME"

  test:
    uses: ./.github/workflows/test.yml

  core:
    strategy:
      matrix:
        test: [core/in-place, core/runbooks]
    uses: ./.github/workflows/slow-test.yml
    with:
      test: ${{ matrix.test }}

  package:
    needs: [version, test, core]
    strategy:
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm, macos-15-intel, macos-15]
    runs-on: ${{ matrix.os }}
    permissions:
      contents: read
      packages: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm ci
      # Not through npm, which would take the Node.js of a package.
      - run: node packaging/executable.ts && node packaging/man.ts
      - run: for program in dist/cni-migrate-*64; do "$program" --version || exit; done
      - uses: actions/attest-build-provenance@v3
        with:
          subject-path: dist/cni-migrate*
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.os }}
          path: dist/cni-migrate*
      - if: runner.os == 'Linux'
        env:
          TOKEN: ${{ github.token }}
        run: |
          echo "$TOKEN" | docker login ghcr.io -u "$GITHUB_ACTOR" --password-stdin
          image=$(echo "$IMAGE" | tr '[:upper:]' '[:lower:]'):$GITHUB_REF_NAME-$(uname -m)
          docker build -t "$image" -f packaging/Containerfile dist
          docker push "$image"

  publish:
    needs: package
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
    env:
      GH_TOKEN: ${{ github.token }}
      HOMEPAGE: ${{ github.server_url }}/${{ github.repository }}
      FILES: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v7
        with:
          pattern: '{ubuntu,macos}-*'
          path: release
          merge-multiple: true
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm ci
      - run: npm pack --pack-destination release
      - uses: actions/attest-build-provenance@v3
        with:
          subject-path: release/*.tgz
      - run: cd release && sha256sum cni-migrate.1 > cni-migrate.1.sha256
      - run: sed "s|@URL@|$FILES|" packaging/install.sh > release/install.sh
      - run: node packaging/formula.ts release "$FILES" "$HOMEPAGE" "${GITHUB_REF_NAME#v}" > release/cni-migrate.rb
      - run: npm sbom --package-lock-only --omit=dev --sbom-format=cyclonedx > release/sbom.json
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes release/*
      - run: |
          echo "$GH_TOKEN" | docker login ghcr.io -u "$GITHUB_ACTOR" --password-stdin
          image=$(echo "$IMAGE" | tr '[:upper:]' '[:lower:]')
          version=$image:$GITHUB_REF_NAME
          docker buildx imagetools create -t "$version" -t "$image:latest" "$version-x86_64" "$version-aarch64"
      # This repository is a Homebrew tap, too. Its formula is the newest release's.
      - run: |
          file=repos/$GITHUB_REPOSITORY/contents/Formula/cni-migrate.rb
          old=$(gh api "$file" --jq .sha) || old=
          gh api -X PUT "$file" -f message="Formula of $GITHUB_REF_NAME" -f content="$(base64 -w 0 release/cni-migrate.rb)" ${old:+-f sha="$old"}
