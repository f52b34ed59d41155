/**
 * Runs the golden scripts of the core that lie beside it.
 *
 * `RAFT_SCRIPTS_REWRITE=1` writes what happened into them; a change of a script is read like code.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { runScript } from "./script_runner.ts";

const folder = new URL("./", import.meta.url);
const isRewriting = Deno.env.get("RAFT_SCRIPTS_REWRITE") === "1";

const names = [...Deno.readDirSync(folder)].map(({ name }) => name)
  .filter((name) => name.endsWith(".txt")).sort();

Deno.test("The golden scripts of the core are there", () => ok(names.length >= 25));

for (const name of names) {
  Deno.test(`RaftNode does what ${name} says`, () => {
    const path = new URL(name, folder);
    const text = Deno.readTextFileSync(path);
    ok(text.startsWith("#") && text.includes("Raft §"), `${name} says what it shows, and why`);
    const found = runScript(text);
    if (isRewriting) Deno.writeTextFileSync(path, found);
    else equal(text, found);
  });
}
