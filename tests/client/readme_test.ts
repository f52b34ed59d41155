/**
 * Runs the manual's client examples on Deno, each page as one program against a real server.
 * `tests/deploy/pasted_examples.ts` runs them on Node.js.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { clientExamples, codeOf, shownOutputOf } from "../support/manual_code.ts";
import { withServers } from "../support/server_process.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import { locked } from "../support/lockfile.ts";

const root = new URL("../../", import.meta.url);

const pages = [
  { page: "clients.md", code: clientExamples(), checksTypes: false },
  { page: "deno-kv.md", code: codeOf("deno-kv.md", "ts ignore"), checksTypes: isLongRun },
  // It imports the whole server, which is slow to type-check.
  {
    page: "reference/client.md",
    code: codeOf("reference/client.md", "ts ignore"),
    checksTypes: isSweep,
  },
];

Deno.test("the manual's client examples print what they show", async () => {
  const folder = await Deno.makeTempDir();
  try {
    await withServers([], async (start) => {
      const { url } = await start();
      const path = `${folder}/examples.ts`;
      for (const { page, code, checksTypes } of pages) {
        const program = code.replaceAll(
          /from "ankylo(\/client)?(\/\w+)?"/g,
          (_, folder = "", name = "/mod") => `from "${new URL(`.${folder}${name}.ts`, root)}"`,
        );
        await Deno.writeTextFile(path, program.replaceAll("http://127.0.0.1:4512", url));
        const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
          args: [
            ...[
              "run",
              ...locked,
              "--no-prompt",
              "--config",
              fileURLToPath(new URL("deno.json", root)),
            ],
            checksTypes ? "--check" : "--no-check",
            ...["--allow-net=127.0.0.1", "--allow-env", "--allow-read=.", "--allow-write=.", path],
          ],
          cwd: folder,
          env: { DENO_KV_ACCESS_TOKEN: "any", NO_COLOR: "1" },
        }).output();
        const decoder = new TextDecoder();
        ok(success, decoder.decode(stderr));
        equal(decoder.decode(stdout), shownOutputOf(program), page);
      }
    });
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});
