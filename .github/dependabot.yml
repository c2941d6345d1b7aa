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
      # The tests build Pulumi's messages, so they need the major version that Pulumi's SDK uses. With version 4,
      # test/contract/entry-points.test.ts fails.
      - dependency-name: google-protobuf
        update-types: ["version-update:semver-major"]
      # Pulumi's SDK accepts only TypeScript below 7, and its ts-node crashes with 7. So `typescript` is version 6, and
      # `typescript-native`, which compiles the package, is 7. test/contract/examples.test.ts fails once Pulumi can use 7.
      - dependency-name: typescript
        update-types: ["version-update:semver-major"]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
