import { deepEqual, equal, match } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { completionsOf } from "../../../../server/cli/tools/shell_verb.ts";
import { wordsOf } from "../../../../server/cli/tools/shell_words.ts";
import { cli, withNode } from "../harness.ts";
import { locked } from "../../../support/lockfile.ts";

Deno.test("ankylo shell runs the verbs of a script, and ends with the code of the last failure", () =>
  withNode(async (_run, { url }) => {
    const stdin = [
      "# a comment",
      "put 'user/1' \"Ada L.\"",
      "ankylo get user/1",
      "get none",
      'get "open',
      "",
      "list user/ -o json",
      "exit",
      "get user/1",
    ].join("\n");
    const { exitCode, stdout, stderr } = await cli(["shell", "--url", url], { stdin });
    match(stderr, /^ankylo: key_not_found: .*\nankylo: invalid_usage: Unterminated quote\n$/);
    equal(stdout.match(/Ada L\./g)?.length, 2, stdout);
    equal(exitCode, 2);
  }));

Deno.test("ankylo shell brings back the lines of an earlier run with the arrow up", () =>
  withNode(async (_run, { url }, folder) => {
    // The shell reads keys from the input of its process.
    const program = `
      import process from "node:process";
      import { cli } from "${import.meta.resolve("../harness.ts")}";
      Object.defineProperty(process.stdout, "isTTY", { value: true });
      const given = { isTerminal: true, environment: { HOME: "${folder}" } };
      await cli(["shell", "--url", "${url}"], given);`;
    const config = fileURLToPath(new URL("../../../../deno.json", import.meta.url));
    const history = `${folder}/.ankylo_history`;
    await Deno.writeTextFile(history, "get a\nexit");
    const shell = new Deno.Command(Deno.execPath(), {
      args: ["eval", ...locked, "--config", config, program],
      stdin: "piped",
      stdout: "null",
    }).spawn();
    await new Blob(["\x1b[A\x1b[A\r"]).stream().pipeTo(shell.stdin);
    equal((await shell.status).code, 0);
    equal(await Deno.readTextFile(history), "exit\nget a");
  }));

Deno.test("wordsOf() reads words as a shell does", () => {
  const lines: [string, string[] | undefined][] = [
    ["", []],
    ["  put  a   1 ", ["put", "a", "1"]],
    [`put a '{"n": 1}'`, ["put", "a", '{"n": 1}']],
    [`put "a b"/c \\"x\\ y "q\\"r"`, ["put", "a b/c", '"x y', 'q"r']],
    ["put a ''", ["put", "a", ""]],
    ["put 'a", undefined],
    ['put a"b', undefined],
  ];
  for (const [line, words] of lines) deepEqual(wordsOf(line), words, line);
});

Deno.test("completionsOf() completes verbs, and keys up to the next slash", async () => {
  const asked: string[] = [];
  const keys = ["user/1", "user/2", "users", "user name"];
  const json = (path: string) => {
    asked.push(path);
    return Promise.resolve({ entries: [...keys.map((key) => ({ key })), { keyBase64: "/w==" }] });
  };
  const known = { client: { json }, verbs: ["get", "list", "lock"] };
  deepEqual(await completionsOf("l", known), [["list ", "lock "], "l"]);
  deepEqual(await completionsOf("get us", known), [["user/", "users"], "us"]);
  deepEqual(asked, ["/v1/kv?prefix=us&keys_only=true&limit=1000"]);
  const failing = { ...known, client: { json: () => Promise.reject(new Error("no server")) } };
  deepEqual(await completionsOf("get us", failing), [[], "us"]);
});
