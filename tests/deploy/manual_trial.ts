/**
 * Runs the shell blocks of the manual's walkthroughs as written, with this checkout as `ankylo`.
 *
 * @module
 */
import { equal, match } from "node:assert/strict";
import { sh } from "../support/programs.ts";
import { root, trial } from "./trials.ts";

function blocksOf(page: string, heading: string): string[] {
  const text = Deno.readTextFileSync(`${root}docs/${page}`);
  const section = text.split(`## ${heading}\n`)[1].split("\n## ")[0];
  return [...section.matchAll(/```sh\n(.*?)```/gs)].map(([, block]) => block);
}

/** Runs blocks in one shell, which stops its nodes on exit. @returns The standard output. */
function paste(folder: string, blocks: readonly string[]): Promise<string> {
  const command = `#!/bin/sh\nexec ${Deno.execPath()} run -A ${root}server/main.ts "$@"\n`;
  Deno.writeTextFileSync(`${folder}/ankylo`, command, { mode: 0o755 });
  const cleanup = "trap 'kill $(jobs -p) || true; wait' EXIT\n";
  Deno.writeTextFileSync(`${folder}/steps`, cleanup + blocks.join(""));
  const env = { PATH: `${folder}:${Deno.env.get("PATH")}` };
  return sh("timeout 180 bash -e steps", { cwd: folder, env });
}

trial(
  "three nodes with TLS, restarted as in a rolling upgrade",
  ["bash", "curl", "openssl"],
  async ({ folder }) => {
    const setup = blocksOf("reference/cluster-setup.md", "Manual setup");
    const output = await paste(folder, [
      ...setup.slice(0, -1),
      // Installing the previous release needs the network, so that section is left out.
      ...blocksOf("runbooks/upgrade.md", "Upgrade under load"),
      "test ! -s errors\n",
      // The last block of the setup stops the nodes.
      ...setup.slice(-1),
    ]);
    equal(output.match(/"ready":true/g)?.length, 6, output);
    match(output, /: finalized\ndowngrade: not possible/);
    match(output, /(voter.*){3}hello.*hello(.*voter){3}/s);
    match(output, /^([1-9]\d*)\n\1$/m, "every acknowledged write is stored");
  },
);

trial("point-in-time recovery, in place and into a new directory", ["bash"], async ({ folder }) => {
  const serve = (
    flags: string,
    event: string,
  ): string => `ankylo serve ${flags} > ${event}.log 2>&1 & NODE=$!
    until grep -qsE '^${event}|"${event}"' ${event}.log || ! kill -0 $NODE; do sleep 1; done\n`;
  const readAndStop = "ankylo get user/1; echo; kill $NODE; wait $NODE\n";
  const [undo, find] = blocksOf("backup.md", "Undo a mistake");
  const [inPlace, intoDirectory] = blocksOf("backup.md", "Restore to a point in time");
  const output = await paste(folder, [
    "ARCHIVE=file://$PWD/archive\n",
    serve('--archive "$ARCHIVE"', "protected"),
    "ankylo put user/1 Ada; sleep 2; TARGET=$(date -u +%FT%TZ); sleep 1\n",
    "ankylo del --prefix user/ --yes; sleep 2\n",
    find,
    "SINCE=$TARGET\n",
    undo,
    "ankylo get user/1; echo; ankylo del user/1\n",
    inPlace,
    readAndStop,
    intoDirectory,
    serve("--data-dir restored", "ready"),
    readAndStop,
  ]);
  equal(output.match(/^Ada/gm)?.length, 3, output);
});

trial("a failover to a standby", ["bash"], async ({ folder }) => {
  const [startStandby] = blocksOf("standby.md", "Create a standby");
  const [promote] = blocksOf("standby.md", "Fail over");
  const output = await paste(folder, [
    `ARCHIVE=file://$PWD/archive
    ankylo serve --archive "$ARCHIVE" > primary.log 2>&1 & PRIMARY=$!
    until grep -qs '"protected"' primary.log || ! kill -0 $PRIMARY; do sleep 1; done
    ankylo put user/1 Ada
    ${startStandby.trim()} > standby.log 2>&1 &
    export ANKYLO_URL=http://127.0.0.1:4612
    until ankylo get user/1 --max-staleness any > /dev/null 2>&1; do sleep 2; done
    kill -9 $PRIMARY\n`,
    promote,
    "ankylo put user/2 Grace; ankylo get user/1; ankylo get user/2\n",
  ]);
  match(output, /^AdaGrace/m);
});
