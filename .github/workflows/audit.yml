name: Audit

on:
  push:
    paths: [deno.lock, client/python/pyproject.toml]
  schedule:
    - cron: "41 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - run: npx -y deno@2.9.11 audit --lock=deno.lock
      - run: pipx run pip-audit client/python
        if: ${{ !cancelled() }}
