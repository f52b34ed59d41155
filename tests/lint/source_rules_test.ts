import { deepEqual, equal, match } from "node:assert/strict";
import { readFacts, type SourceFacts } from "./source_facts.ts";
import {
  deadExports,
  deadFiles,
  droppedPromises,
  importCycles,
  machinePaths,
  suppressedChecks,
  uncheckedResponses,
  unusedPackages,
} from "./source_rules.ts";
import type { Tree } from "./tree.ts";

function plant(files: Record<string, string>): { tree: Tree; facts: SourceFacts[] } {
  const tree = new Map(Object.entries(files));
  const facts = [...tree].filter(([path]) => path.endsWith(".ts"))
    .map(([path, text]) => readFacts(path, text));
  return { tree, facts };
}

/** One finding, and it is about what was planted. */
function finds(found: string[], pattern: RegExp): void {
  equal(found.length, 1, found.join("\n"));
  match(found[0], pattern);
}

Deno.test("importCycles() finds two files that import each other, and three in a ring", () => {
  const two = plant({
    "storage/a.ts": 'import type { B } from "./b.ts";\nexport type A = B;',
    "storage/b.ts": 'export { A } from "./a.ts";',
  });
  finds(importCycles(two.facts), /storage\/a.ts -> storage\/b.ts -> storage\/a.ts/);
  const three = plant({
    "a.ts": 'import "./b.ts";',
    "b.ts": 'import "./c.ts";',
    "c.ts": 'import "./a.ts";',
  });
  finds(importCycles(three.facts), /cycle/);
  const tree = plant({ "a.ts": 'import "./b.ts";\nimport "./c.ts";', "b.ts": 'import "./c.ts";' });
  deepEqual(importCycles(tree.facts), []);
});

Deno.test("deadExports() finds an export that only tests know", () => {
  const files = {
    "storage/a.ts": "export const used = 1;\nexport const dead = 2; // dead",
    "storage/b.ts": 'import { used } from "./a.ts";\nused;',
    "tests/storage/a_test.ts": 'import { dead } from "../../storage/a.ts";\ndead;',
  };
  const { tree, facts } = plant(files);
  finds(deadExports(tree, facts), /storage\/a.ts:2: nothing uses the export dead/);
  const door = plant({ ...files, "storage/mod.ts": 'export * from "./a.ts";' });
  deepEqual(deadExports(door.tree, door.facts), []);
  const named = plant({ ...files, "storage/mod.ts": 'export { dead } from "./a.ts";' });
  deepEqual(deadExports(named.tree, named.facts), []);
});

Deno.test("deadFiles() finds a file that nothing imports, starts or names", () => {
  const { tree, facts } = plant({
    "deno.json": '{ "tasks": { "start": "deno run server/main.ts" } }',
    "server/main.ts": 'new Worker(new URL("./entry_worker.ts", import.meta.url));',
    "server/entry_worker.ts": "",
    "server/lost.ts": "",
  });
  finds(deadFiles(tree, facts), /server\/lost.ts/);
});

Deno.test("droppedPromises() finds a call across files whose promise nobody takes", () => {
  const declared = "export interface Log { store(): Promise<void>; close(): void }\n" +
    "export class Other { close(): Promise<void> { return work(); } }\n";
  const dropped = plant({ "a.ts": declared, "b.ts": "log.store();" });
  finds(droppedPromises(dropped.facts), /b.ts:1: the promise of store\(\)/);
  finds(droppedPromises(plant({ "a.ts": declared, "b.ts": "void log.store();" }).facts), /store/);
  finds(droppedPromises(plant({ "b.ts": "a.then(b);" }).facts), /then/);
  const fine = "await log.store(); log.close(); a.then(b, c); log.store().catch(d);";
  deepEqual(droppedPromises(plant({ "a.ts": declared, "b.ts": fine }).facts), []);
});

for (
  const line of [
    "// @ts-ig" + "nore",
    "// deno-lint-ig" + "nore no-console",
    "const a = b as a" + "ny;",
  ]
) {
  Deno.test(`suppressedChecks() finds ${line}`, () => {
    finds(suppressedChecks(plant({ "storage/a.ts": `const a = 1;\n${line}` }).tree), /a.ts:2/);
  });
}

Deno.test("machinePaths() finds a home folder and lets routes pass", () => {
  finds(machinePaths(plant({ "a.md": "see `/ho" + "me/x/a`" }).tree), /a.md:1/);
  deepEqual(machinePaths(plant({ "a.ts": 'get("/v1/kv/Users/ada")' }).tree), []);
});

Deno.test("unusedPackages() finds an entry of the import map that no file uses", () => {
  const settings = '{ "imports": { "hono": "npm:hono@4", "zod": "npm:zod@4" } }';
  const { tree, facts } = plant({
    "server/import_map.json": settings,
    "server/a.ts": 'import { stream } from "hono/streaming";\nstream;',
  });
  finds(unusedPackages(tree, facts), /zod/);
});

Deno.test("uncheckedResponses() finds a route that builds its own response", () => {
  const paths = ["server/api/routes/a.ts", "server/requests/exchange/b.ts"];
  deepEqual(uncheckedResponses(new Map(paths.map((path) => [path, "Response.json({});"]))), [
    "server/api/routes/a.ts: respond with exchange.answerObject()",
  ]);
});
