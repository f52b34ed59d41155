import { deepEqual, equal } from "node:assert/strict";
import { cli, withNode } from "../harness.ts";

/** Returns the values for a line, or `files`. */
async function complete(line: string): Promise<string> {
  const { exitCode, stdout, stderr } = await cli(["complete", "--", `ankylo ${line}`]);
  equal(stderr, "");
  return exitCode === 0 ? stdout.trim().replaceAll("\n", "|") : "files";
}

Deno.test("complete knows the words that a flag or an argument takes, and where a file belongs", async () => {
  const lines = {
    "serve --role ": "data|learner|witness|router",
    "serve --lease-reads f": "false",
    "serve --lease-reads --log-format t": "text",
    "gen haproxy --balance r": "roundrobin",
    "get a -o j": "json",
    "completions z": "zsh",
    "help co": "conflicts|completions|config",
    "put a --ttl ": "",
    "serve --data-dir ": "files",
    "import -o json ": "files",
  };
  for (const [line, values] of Object.entries(lines)) equal(await complete(line), values, line);
});

Deno.test("complete asks the server of the line for members and keys", () =>
  withNode(async (run, { url }) => {
    for (const key of ["user/1", "user/2", "user name", "user\x1b[2J"]) {
      await run(["put", key, "1"]);
    }
    deepEqual(
      [
        await complete(`get --url ${url} us`),
        await complete(`del --url=${url} --prefix user/`),
        await complete(`put --url ${url} user/1 us`),
        await complete(`drain --url ${url} `),
        await complete("drain --url nowhere "),
      ],
      ["user/|user name", "user/1|user/2", "", "node1", ""],
    );
  }));
