#!/bin/sh
# Downloads every package that Ankylo can load, so that it runs with --cached-only or without a network.
set -eu
cd "$(dirname "$0")/.."

# Deno does not see the packages that are loaded on demand.
on_demand=$(grep -rhoE '"npm:[^"]+" as string' server | cut -d '"' -f 2)
deno cache --config server/deno.jsonc server/main.ts storage/compaction/thread_worker.ts \
  server/threads/front_worker.ts server/threads/data_worker.ts storage/env/reader_worker.ts $on_demand

# `deno cache` succeeds even if it rejects a package for its hash.
deno run --cached-only --no-prompt --allow-env --config server/deno.jsonc server/cli/preload.ts
