import { deepEqual, equal, match } from "node:assert/strict";
import { untilPasses } from "../../../support/installed_programs.ts";
import { type RunVerb, withNode } from "../harness.ts";

const lines = (...records: readonly object[]) =>
  records.map((record) => JSON.stringify(record)).join("\n");

/** Imports a valid record and a refused one, as an export and with `--key`. Only `--keep-going` stores the first. */
async function expectRefusal(
  run: RunVerb,
  { code, key, value = { a: 1 } }: { code: string; key: string; value?: unknown },
): Promise<void> {
  const ways = [
    { flags: [], stdin: lines({ key: "ok/1", value: 1 }, { key, value }) },
    { flags: ["--key", "{id}"], stdin: lines({ id: "ok/1" }, { id: key, value }) },
  ];
  for (const { flags, stdin } of typeof value === "string" ? ways.slice(0, 1) : ways) {
    for (const more of [[], ["--dry-run"], ["--keep-going"]]) {
      const { exitCode, stderr } = await run(["import", "-", ...flags, ...more], { stdin });
      match(
        stderr,
        more[0] === "--keep-going" ? /^line 2: /m : new RegExp(`^line 2: ${code}`, "m"),
      );
      const isStored = (await run(["get", "ok/1"])).exitCode === 0;
      deepEqual([exitCode, isStored], [1, more[0] === "--keep-going"], stderr);
    }
    await run(["del", "ok/1"]);
  }
}

Deno.test("import stores nothing if a value exceeds a lowered limit", () =>
  withNode(
    (run) => expectRefusal(run, { code: "value_too_large", key: "k", value: ["x".repeat(2_048)] }),
    { valueSizeMax: "2KiB" },
  ));

Deno.test("import stores nothing if its token may not write a key", () => {
  const accessToken = "a".repeat(32);
  return withNode(async (run) => {
    const rights = ["--write", "ok/", "--read", "other/", "-o", "json", "--token", accessToken];
    const { token } = JSON.parse((await run(["token", "create", "app", ...rights])).stdout);
    const limited: RunVerb = (args, given) => run([...args, "--token", token], given);
    await expectRefusal(limited, { code: "forbidden", key: "other/1" });
  }, { accessToken });
});

Deno.test("import stores nothing if a prefix exceeds its quota", () =>
  withNode(async (run) => {
    await run(["put", "full/0", crypto.getRandomValues(new Uint8Array(8_192)).toHex()]);
    equal((await run(["quota", "set", "full/", "1KiB"])).exitCode, 0);
    await untilPasses(async () => match((await run(["put", "full/0", "1"])).stderr, /quota/));
    await expectRefusal(run, { code: "quota_exceeded", key: "full/1" });
  }));

Deno.test("import stores nothing if an index cannot read a new value", () =>
  withNode(async (run) => {
    const value = '{"mail":"a"}';
    for (const key of ["u/old", "whole/old"]) await run(["put", key, value]);
    await run(["index", "create", "u/", "mail"]);
    await run(["index", "create", "whole/", "."]);
    await run(["index", "create", "t/*/user/", "mail"]);
    const exported = (await run(["export"])).stdout +
      lines({ key: "whole/new", value }, { key: "t/a/job/1", value });
    equal((await run(["import", "-"], { stdin: exported })).stdout, "imported 4 entries\n");
    await expectRefusal(run, { code: "json_as_text", key: "t/a/user/1", value });
    await expectRefusal(run, { code: "json_as_text", key: "u/new", value });
  }));

Deno.test("import stores nothing if the home of a key is another site", () =>
  withNode((_west, { url }) =>
    withNode(async (run) => {
      const prefixes = ["--prefix", "w/", "--prefix", "ok/"];
      equal((await run(["link", "add", "west", url, "--as", "east", ...prefixes])).exitCode, 0);
      const homes = [["w/", "west"], ["ok/", "east"]];
      for (const [prefix, home] of homes) {
        const { exitCode, stderr } = await run(["conflicts", "policy", prefix, `home=${home}`]);
        equal(exitCode, 0, stderr);
      }
      await expectRefusal(run, { code: "not_home", key: "w/1" });
    })
  ));
