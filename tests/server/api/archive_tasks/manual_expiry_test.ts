import { deepEqual, doesNotMatch, equal, match } from "node:assert/strict";
import { untilHolds } from "../../../cluster/cluster_life.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { type RunVerb, withNode } from "../../cli/harness.ts";

async function runAll(run: RunVerb, ...commands: string[]): Promise<void> {
  for (const command of commands) {
    const { exitCode, stderr } = await run(command.split(" "));
    equal(exitCode, 0, `${command}: ${stderr}`);
  }
}

async function deletions(run: RunVerb): Promise<string[]> {
  const { stdout } = await run(["events", "--output", "json"]);
  doesNotMatch(stdout, /policyHandover/);
  const events: { kind: string; reason: string }[] = JSON.parse(stdout).events;
  return events.filter(({ kind }) => kind === "backups_deleted").map(({ reason }) => reason);
}

for (const isDirect of [false, true]) {
  Deno.test(`a deletion inside the window needs confirmation and is recorded ${isDirect ? "with --from" : "by a node"}`, () =>
    withFolder((folder) =>
      withNode(async (run) => {
        const expire = ["backup", "expire", ...isDirect ? ["--from", folder] : []];
        await runAll(
          run,
          "backup policy set --keep 365d",
          "put a 1",
          "backup full",
          "backup keep year",
        );
        await runAll(
          run,
          "put a 2",
          "restore-point create old",
          "put a 3",
          "backup full",
          "backup verify",
        );
        const harmless = await run([...expire, "--keep", "7d"], { isTerminal: true });
        match(harmless.stdout, /deleted nothing/);
        match((await run(["restore-point"])).stdout, /old/);
        const kept = /\((\S+\/kept\/year)\)/.exec((await run(["backup"])).stdout)?.[1] ?? "";
        const [shorten, drop] = [[...expire, "--keep", "0s"], [...expire, "--drop-timeline", kept]];
        for (const command of [shorten, drop]) {
          match((await run(command, { isTerminal: true })).stderr, /cancelled/);
          match((await run([...command, "--dry-run"])).stdout, /would delete \d/);
        }
        match((await run(shorten)).stderr, /use --yes/);
        deepEqual(await deletions(run), []);

        const scripted = await run([...shorten, "--yes"]);
        equal(scripted.exitCode, 0);
        match(scripted.stdout, /keep 365d.*keep 0s/);
        match((await run(drop, { isTerminal: true, answer: true })).stdout, /deleted \d/);
        await runAll(run, "archive check", "archive check");
        await untilHolds(async () => equal((await deletions(run)).length, 2));
        match((await deletions(run)).join(), /365d.*kept\/year/);

        for (const command of ["restore-point", "backup"]) {
          doesNotMatch((await run([command])).stdout, / old\b/);
        }
        await runAll(run, "restore-point create old");
      }, { archive: folder })
    ));
}
