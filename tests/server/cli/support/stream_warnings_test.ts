import { deepEqual, equal, match } from "node:assert/strict";
import { connect } from "../../../../client/mod.ts";
import { withNode } from "../harness.ts";

Deno.test("lists and watches report unportable JSON within their streams", () =>
  withNode(async (run, { url }) => {
    const codes: string[] = [];
    await using db = connect(url, { onWarning: ({ code }) => codes.push(code) });
    const value = { text: "Hi \ud83d" };
    await db.set("d/1", { text: "Hi" });
    await db.set("d/2", value);
    const watch = ["watch", "--prefix", "d/", "--initial", "--count", "2", "-o", "json"];
    for (const args of [["list", "d/", "--all"], watch]) {
      const { stdout, stderr } = await run(args);
      const [plain, marked] = stdout.trimEnd().split("\n").map((line) => JSON.parse(line));
      deepEqual([plain.warning, marked.value], [undefined, value]);
      match(marked.warning, /^unportable_json: .* exact=true/);
      match(stderr, /^warning: unportable_json: /);
    }
    equal((await run(["export", "d/"])).stdout.includes("warning"), false);
    const { stdout: stdin } = await run(["list", "d/", "--all"]);
    equal((await run(["import", "-"], { stdin })).stdout, "imported 2 entries\n");
    const verified = await run(["import", "-", "--verify"], { stdin });
    deepEqual([verified.exitCode, verified.stderr.includes("warning")], [0, false]);
    for await (const change of db.watch({ key: "d/2" }, { initial: true })) {
      deepEqual([change.type === "set" && change.value, codes], [value, ["unportable_json"]]);
      break;
    }
  }));
