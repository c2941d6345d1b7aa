version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: weekly
    # A compromised release is usually withdrawn within days.
    cooldown:
      default-days: 7
    versioning-strategy: increase-if-necessary
    groups:
      development:
        dependency-type: development
        update-types: [minor, patch]
    ignore:
      # 2.0.0 never closes a channel whose program has ended without reading a large input, so sshd runs out of sessions.
      - dependency-name: ssh2
        versions: ["2.0.0"]
      # Version 11 has no CommonJS build.
      - dependency-name: preact
        update-types: ["version-update:semver-major"]
      # The types follow the oldest supported Node.
      - dependency-name: "@types/node"
        update-types: ["version-update:semver-major"]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
