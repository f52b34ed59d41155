/**
 * Pastes the manual's client examples into a Node.js project. Only the server's address is changed.
 *
 * @module
 */
import { equal, match, throws } from "node:assert/strict";
import importMap from "../../server/import_map.json" with { type: "json" };
import { clientExamples, codeOf, recipesCode, shownOutputOf } from "../support/manual_code.ts";
import { sh } from "../support/programs.ts";
import { withServers } from "../support/server_process.ts";

/** @param cwd A project that has installed the package `ankylo`. */
export async function pasteExamples(cwd: string): Promise<void> {
  const run = (command: string) => sh(`timeout 240 ${command}`, { cwd, env: { NO_COLOR: "1" } });
  const save = (name: string, code: string) => Deno.writeTextFileSync(`${cwd}/${name}`, code);
  await run(`npm install --no-audit --prefer-offline ${importMap.imports.zod.replace("npm:", "")}`);
  throws(() => codeOf("clients.md", "ts ignore"), /has no/, "the page says to paste into app.mjs");

  await withServers([], async (start) => {
    const { url } = await start();
    const program = clientExamples().replaceAll("http://127.0.0.1:4512", url);
    save("app.mjs", program);
    equal(await run("node app.mjs"), shownOutputOf(program));

    save("recipes.mts", recipesCode());
    await run("npx -y -p typescript@7.1.2 tsc --noEmit --strict --module nodenext recipes.mts");
    save(
      "session.mjs",
      `import { connect } from "ankylo/client"; import { resume, signIn } from "./recipes.mts";
      const db = connect("${url}");
      console.log((await resume(db, await signIn(db, "ada"))).user);`,
    );
    equal(await run("node session.mjs"), "ada\n");
  });

  save("app.test.mjs", codeOf("clients.md", "js"));
  match(await run("node --test app.test.mjs"), /pass 1/);
}
