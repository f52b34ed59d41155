import { deepEqual, equal, match, ok } from "node:assert/strict";
import { cli, fakeIo, withNode } from "./harness.ts";
import { program } from "./loaded_program.ts";

Deno.test("ankylo has the verbs that api.md promises", () => {
  const promised = "serve get put del list txn watch history import export bench status members " +
    "shards locate transfer drain add remove promote-learner split merge move rebalance events vacuum " +
    "analyze explain stats hot check backup restore archive help completions";
  const names = program.commands.map((command) => command.name());
  for (const name of promised.split(" ")) ok(names.includes(name), name);
});

Deno.test("ankylo without a verb, help and help config print to stdout", async () => {
  for (const args of [[], ["help"], ["--help"], ["help", "config"]]) {
    const { exitCode, stdout, stderr } = await cli(args);
    deepEqual([exitCode, stderr], [0, ""], args.join(" "));
    ok(stdout.length > 100);
  }
});

for (const args of [["nonsense"], ["help", "nonsense"], ["get", "a", "--nonsense"]]) {
  Deno.test(`ankylo ${args.join(" ")} is wrong usage`, async () => {
    const { exitCode, stdout, stderr } = await cli(args);
    deepEqual([exitCode, stdout], [2, ""]);
    match(stderr, /^ankylo: invalid_usage: [^\n]*nonsense[^\n]*\n$/);
  });
}

Deno.test("ankylo suggests the verb that was meant", async () => {
  match((await cli(["lst"])).stderr, /unknown command 'lst' \(Did you mean list\?\)/);
  match((await cli(["delete", "a"])).stderr, /'delete' \(Did you mean del\?\)\n$/);
  match((await cli(["set", "a", "1"])).stderr, /'set' \(Did you mean put\?\)\n$/);
});

Deno.test("ankylo names the flag for a token, and the scheme that a server speaks", async () => {
  await withNode(async (run, { url }) => {
    match((await run(["get", "a"])).stderr, /; provide a token with --token or ANKYLO_TOKEN\n$/);
    const { stderr } = await cli(["get", "a", "--url", url.replace("http", "https")]);
    match(stderr, /the server may require http:\/\/\n$/);
  }, { accessToken: "t" });
});

Deno.test("runCli() does not print what a reader that has gone cannot read", async () => {
  const { io, outcome } = fakeIo();
  const { runCli } = await import("../../../server/cli/run.ts");
  const broken = { ...io, write: () => Promise.reject(new Deno.errors.BrokenPipe("gone")) };
  const found = outcome(await runCli(["--version"], broken));
  deepEqual([found.exitCode, found.stderr], [1, ""]);
  equal(found.stdout, "");
});
