name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

concurrency: release-${{ github.ref }}

jobs:
  gate:
    uses: ./.github/workflows/gate.yml

  publish:
    needs: gate
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write # The release
      packages: write # The image and the chart
      id-token: write # npm's trusted publishing and provenance
    env:
      IMAGE_REGISTRY: ${{ vars.IMAGE_REGISTRY }}
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          # An exact version, so that a repeated run packs the same bytes.
          node-version: 26.15.1
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # Exact versions, for the same reason.
      - run: >-
          micromamba create -q -y -p "$RUNNER_TEMP/python" --override-channels -c conda-forge
          python=3.10.22 libzlib=1.3.2 python-build=1.6.1 flit-core=4.0.2
      - uses: azure/setup-helm@dda3372f752e03dde6b3237bc9431cdc2f7a02a2 # v5.0.0
        with:
          version: v4.2.0
      - uses: docker/setup-qemu-action@ce360397dd3f832beb865e1373c09c0e9f86d70a # v4.0.0
        with:
          platforms: arm64
      - uses: docker/login-action@b45d80f862d83dbcd57f89517bcf500b2ab88fb2 # v4.0.0
        if: env.IMAGE_REGISTRY
        with:
          registry: ${{ env.IMAGE_REGISTRY }}
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - run: npx -y deno@2.9.11 task release
        env:
          GH_TOKEN: ${{ github.token }}
          PYTHON: ${{ runner.temp }}/python/bin/python
