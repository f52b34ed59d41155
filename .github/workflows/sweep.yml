name: Sweep

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

# Each sweep continues where the previous one stopped.
concurrency: sweep

jobs:
  sweep:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    # The same environment as in gate.yml.
    container:
      image: node:26-bookworm
      options: --privileged --cgroupns=host --init --shm-size=1g
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          fetch-depth: 0 # The upgrades from earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      # A cache entry cannot be replaced, so each run saves a new one and restores the latest.
      - uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        id: rotation
        with:
          path: .tmp/sweep.json
          key: sweep-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: sweep-
      - run: .ci/run sweep --minutes 300
        timeout-minutes: 330
      - uses: actions/cache/save@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        if: always() && steps.rotation.outcome == 'success'
        with:
          path: .tmp/sweep.json
          key: ${{ steps.rotation.outputs.cache-primary-key }}
