# Previews every pull request. After a merge, previews again, waits for approval, and applies exactly that plan.
#
# Copy this file to .github/workflows/ in a private repository that holds the folder in which you ran `init`. It needs:
#
# - A self-hosted runner, 2.327.1 or newer, near the hosts. Its ~/.ssh/config names the user and any jump host.
# - The variable PULUMI_BACKEND_URL, and credentials for that backend on the runner.
# - The environments `zookeeper-preview` and `zookeeper`, each with the secrets PULUMI_CONFIG_PASSPHRASE and
#   SSH_PRIVATE_KEY. Give `zookeeper` required reviewers, and restrict it to the branch main.
#
# A preview also runs as root on the hosts, and a pull request can change what it runs. Give `zookeeper-preview` required
# reviewers too, unless everyone who can push a branch may have that access.
name: ZooKeeper

on:
  pull_request:
  push:
    branches: [main]
  # To resume an interrupted update, start a new run: the old plan no longer describes what is left to do.
  workflow_dispatch:

permissions:
  contents: read

# A newer commit must never cancel a running migration.
concurrency:
  group: zookeeper-${{ github.ref }}
  cancel-in-progress: false

env:
  PULUMI_BACKEND_URL: ${{ vars.PULUMI_BACKEND_URL }}
  STACK: production

jobs:
  preview:
    if: github.event_name != 'pull_request' || github.event.pull_request.head.repo.full_name == github.repository
    runs-on: self-hosted
    environment: zookeeper-preview
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      # Without a command, this action only installs the Pulumi CLI.
      - uses: pulumi/actions@v7
      - run: npm ci
      - name: Preview
        env:
          PULUMI_CONFIG_PASSPHRASE: ${{ secrets.PULUMI_CONFIG_PASSPHRASE }}
          SSH_PRIVATE_KEY: ${{ secrets.SSH_PRIVATE_KEY }}
        run: |
          eval "$(ssh-agent -s)" && trap 'ssh-agent -k' EXIT
          printenv SSH_PRIVATE_KEY | ssh-add -
          pulumi preview --stack "$STACK" --save-plan=plan.json
      # Reviewers read the HTML page in reports/. After a failed preview, it lists the problems.
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: plan
          path: |
            plan.json
            reports/*.html

  apply:
    if: github.event_name != 'pull_request' && github.ref == 'refs/heads/main'
    needs: preview
    runs-on: self-hosted
    environment: zookeeper
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: pulumi/actions@v7
      - run: npm ci
      - uses: actions/download-artifact@v8
        with:
          name: plan
      - name: Apply the approved plan
        env:
          PULUMI_CONFIG_PASSPHRASE: ${{ secrets.PULUMI_CONFIG_PASSPHRASE }}
          SSH_PRIVATE_KEY: ${{ secrets.SSH_PRIVATE_KEY }}
        run: |
          eval "$(ssh-agent -s)" && trap 'ssh-agent -k' EXIT
          printenv SSH_PRIVATE_KEY | ssh-add -
          pulumi up --stack "$STACK" --plan=plan.json --yes
          node_modules/.bin/pulumi-zookeeper status --stack "$STACK"
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: report
          path: reports/
