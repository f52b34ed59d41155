/**
 * Runs the examples of docs/clients.md as one program against a real server.
 * The comment after each `console.log` is its expected output. Long runs also check the types.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { withServers } from "../support/server_process.ts";
import { isLongRun } from "../support/share.ts";
import { locked } from "../support/lockfile.ts";

const root = new URL("../../", import.meta.url);

Deno.test("the examples of docs/clients.md print what they show", async () => {
  const text = await Deno.readTextFile(new URL("docs/clients.md", root));
  const program = [...text.matchAll(/^```ts.*\n([\s\S]*?)^```/gm)].map(([, code]) => code)
    .join("\n").replaceAll('from "./', `from "${root}`);
  const shown = [...program.matchAll(/console\.log\(.*; \/\/ (.*)/g)].map(([, line]) => line);
  ok(shown.length >= 10, `${shown.length} lines of output`);
  const folder = await Deno.makeTempDir();
  try {
    await withServers([], async (start) => {
      const { url } = await start();
      const path = `${folder}/examples.ts`;
      await Deno.writeTextFile(path, program.replaceAll("http://127.0.0.1:4512", url));
      const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
        args: [
          ...["run", ...locked, "--no-prompt", "--config", new URL("deno.json", root).pathname],
          // The embedding example imports the whole server, which is slow to type-check.
          isLongRun ? "--check" : "--no-check",
          ...["--allow-net=127.0.0.1", "--allow-env", "--allow-read=.", "--allow-write=.", path],
        ],
        cwd: folder,
        env: { DENO_KV_ACCESS_TOKEN: "any", NO_COLOR: "1" },
      }).output();
      const decoder = new TextDecoder();
      ok(success, decoder.decode(stderr));
      deepEqual(decoder.decode(stdout).trimEnd().split("\n"), shown);
    });
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});
