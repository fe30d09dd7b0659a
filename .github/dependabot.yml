version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: weekly
    groups:
      npm:
        update-types: [minor, patch]
    ignore:
      # The major release of Node is chosen by hand.
      - dependency-name: '@types/node'
        update-types: ['version-update:semver-major']
      - dependency-name: 'node-*64'
        update-types: ['version-update:semver-major']

  # An update in node-program/ changes its digests. Run `npm run program`, and commit them to the pull request.
  - package-ecosystem: gomod
    directories: [/node-program, /node-program/tools]
    schedule:
      interval: weekly
    groups:
      go:
        patterns: ['*']

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    groups:
      actions:
        patterns: ['*']
