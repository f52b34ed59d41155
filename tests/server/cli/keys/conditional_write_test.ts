import { equal, match } from "node:assert/strict";
import { isLongRun } from "../../../support/share.ts";
import { withNode } from "../harness.ts";

const long = { ignore: !isLongRun };
const json = ["-t", "json"];

Deno.test(
  "--or-absent and --upsert write missing keys, and misread JSON is reported",
  long,
  () =>
    withNode(async (run) => {
      const out = async (...args: string[]) => (await run(args)).stdout.trim();
      const older = ["--where", "at<2", "--or-absent"];
      equal(await out("del", "sensor", ...older), "there was no such key");
      equal((await run(["put", "sensor", '{"at":2}', ...json, ...older])).exitCode, 0);
      match((await run(["del", "sensor", ...older])).stderr, /the key does not match at<2/);
      equal(await out("incr", "n", "--where", "value<1", "--or-absent"), "1");
      equal(await out("incr", "n", "-1", "--where", "value>=1"), "0");
      equal((await run(["incr", "n", "-1", "--where", "value>=1"])).exitCode, 1);
      equal(await out("patch", "page", '{"a":1}', "--upsert", "--print"), '{"a":1}');
      for (
        const args of [
          ["del", "--prefix", "p", "--yes", "--or-absent"],
          ["patch", "page", "[]", "--upsert"],
        ]
      ) {
        equal((await run(args)).exitCode, 2, args.join(" "));
      }

      await run(["put", "order", '{"state":"shipped"}']);
      match(
        (await run(["del", "order", "--where", "state!=shipped"])).stderr,
        /warning: not_a_document/,
      );
      equal(await out("get", "order"), '{"state":"shipped"}');
      match((await run(["patch", "n", "{}"])).stderr, /patch_failed: .*not a JSON object/);
      match((await run(["queue", "add", "q", "{", ...json])).stderr, /^ankylo: invalid_json/);

      await run(["put", "user/1", '{"email":"a"}', ...json]);
      await run(["index", "create", "user/", "email", "--unique"]);
      match((await run(["patch", "user/2", '{"email":"a"}', "--upsert"])).stderr, /not_unique/);
    }),
);
