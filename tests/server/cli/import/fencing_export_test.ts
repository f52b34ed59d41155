import { deepEqual, equal, match } from "node:assert/strict";
import { withNode } from "../harness.ts";

const commit = { versionstamp: "00064f0000000000", time: "2026-05-01T00:00:00.000000Z" };

function put(fields: object): object {
  return { op: "put", contentType: "text/plain", expiresAt: null, ...fields, ...commit };
}

function remove(fields: object): object {
  return { op: "delete", ...fields, ...commit };
}

Deno.test("import applies the last write of each key in a fencing export", () =>
  withNode(async (run) => {
    const importing = (writes: readonly object[], ...flags: string[]) =>
      run(["import", "-", ...flags], {
        stdin: writes.map((write) => `${JSON.stringify(write)}\n`).join(""),
      });
    const entries = async () =>
      (await run(["export"])).stdout.trim().split("\n").map((line) => JSON.parse(line));
    const writes = [
      remove({ key: "again" }),
      put({ key: "again", value: "new" }),
      put({ key: "deleted", value: "new" }),
      remove({ key: "deleted" }),
      put({ key: "expired", value: "new", expiresAt: commit.time }),
      put({ key: "ttl", value: "new", expiresAt: new Date(Date.now() + 3_600_000).toISOString() }),
      put({ keyBase64: "/w==", valueBase64: "AP8=", contentType: "application/octet-stream" }),
    ];
    for (const key of ["again", "deleted", "expired"]) await run(["put", key, "old"]);
    match((await importing(writes, "--dry-run")).stderr, /keys to delete: 2/);
    for (const flags of [["--batch-size", "1"], [], ["--verify"]]) {
      const { exitCode, stderr } = await importing(writes, ...flags);
      equal(exitCode, 0, stderr);
      deepEqual(
        (await entries()).map((one) => [
          one.key ?? one.keyBase64,
          one.value ?? one.valueBase64,
          one.expiresAt !== null,
        ]),
        [["again", "new", false], ["ttl", "new", true], ["/w==", "AP8=", false]],
      );
    }
    match((await importing([remove({ keyBase64: "/w==" })])).stdout, /deleted 1/);
    equal((await entries()).length, 2);
    match((await importing([remove({})])).stderr, /one of key and keyBase64/);
  }));

Deno.test("a malformed line of a fencing export refuses the import, and a drop does not", () =>
  withNode(async (run) => {
    const line = JSON.stringify(put({ key: "a", value: "new" }));
    const drop = JSON.stringify({ op: "drop", key: "p/1/", ...commit });
    const count = async () => (await run(["list", "--count"])).stdout;
    for (const wrong of ["{", JSON.stringify(remove({}))]) {
      const { stderr } = await run(["import", "-"], { stdin: [line, drop, wrong].join("\n") });
      match(stderr, /^line 3: .*Nothing was stored/s);
      equal(await count(), "0\n");
    }
    const { exitCode, stderr } = await run(["import", "-"], { stdin: `${line}\n${drop}` });
    match(stderr, /^line 2: this partition was dropped/);
    deepEqual([exitCode, await count()], [1, "1\n"]);
  }));
