import { deepEqual, equal } from "node:assert/strict";
import plugin from "./lint_plugin.ts";
import { judgeImport } from "./layers.ts";

function rulesThatBite(path: string, source: string): string[] {
  return Deno.lint.runPlugin(plugin, path, source).map((found) => found.id);
}

const samples: { name: string; path: string; source: string; want: string[] }[] = [
  ...[
    'new URL("a", import.meta.url).pathname;',
    'new URL(import.meta.resolve("./a")).pathname;',
    'const { pathname } = new URL("a", import.meta.url);',
    'const root = new URL("..", import.meta.url); new URL("a", root).pathname;',
  ].map((source) => ({ name: source, path: "tests/a.ts", source, want: ["ankylo/file-url-path"] })),
  ...[
    "`file://${path}`;",
    '"file://" + path;',
    'url.slice("file://".length);',
    'url.replace("file://", "");',
    'url.replace(/^file:\\/\\//, "");',
  ].map((source) => ({
    name: source,
    path: "server/a.ts",
    source,
    want: ["ankylo/file-url-path"],
  })),
  {
    name: "the path of a request",
    path: "tests/a.ts",
    source: "new URL(request.url).pathname;",
    want: [],
  },
  {
    name: "an arrow upwards",
    path: "storage/engine.ts",
    source: 'import { a } from "../consensus/mod.ts";\na();',
    want: ["ankylo/layers"],
  },
  {
    name: "an arrow upwards by its types",
    path: "consensus/node_log.ts",
    source: 'export type { Database } from "../server/node/mod.ts";',
    want: ["ankylo/layers"],
  },
  {
    name: "a way in beside the door",
    path: "sharding/router/router.ts",
    source: 'import { Engine } from "../../storage/engine.ts";\nnew Engine();',
    want: ["ankylo/layers"],
  },
  {
    name: "a way in beside the door at run time",
    path: "server/app.ts",
    source: 'export const later = () => import("../sharding/router/router.ts");',
    want: ["ankylo/layers"],
  },
  {
    name: "source that imports tests",
    path: "server/app.ts",
    source: 'import { a } from "../tests/a.ts";\na();',
    want: ["ankylo/layers"],
  },
  {
    name: "the console reached through the global object",
    path: "client/mod.ts",
    source: 'globalThis.console.warn("a");',
    want: ["ankylo/console"],
  },
  {
    name: "wall time below the server",
    path: "storage/engine.ts",
    source: "export const now = (): number => Date.now();",
    want: ["ankylo/host-calls"],
  },
  {
    name: "the time in a new date",
    path: "sharding/router/router.ts",
    source: "export const now = (): Date => new Date();",
    want: ["ankylo/host-calls"],
  },
  {
    name: "chance below the server",
    path: "consensus/node_log.ts",
    source: "export const chance = (): number => Math.random();",
    want: ["ankylo/host-calls"],
  },
  {
    name: "a timer below the server",
    path: "consensus/node_log.ts",
    source: "setTimeout(() => {}, 1);",
    want: ["ankylo/host-calls"],
  },
  {
    name: "Deno below the server",
    path: "storage/lsm/flush_job.ts",
    source: 'export const a = (): string => Deno.readTextFileSync("a");',
    want: ["ankylo/host-calls"],
  },
  {
    name: "files through Node",
    path: "storage/lsm/flush_job.ts",
    source: 'import { readSync } from "node:fs";\nreadSync(1);',
    want: ["ankylo/host-calls"],
  },
  {
    name: "compression on the runtime's own threads",
    path: "storage/lsm/flush_job.ts",
    source: 'import { deflate } from "node:zlib";\ndeflate(1);',
    want: ["ankylo/host-calls"],
  },
  {
    name: "chance through Node",
    path: "storage/lsm/flush_job.ts",
    source: 'import { hkdfSync, randomBytes } from "node:crypto";\nhkdfSync(randomBytes(1));',
    want: ["ankylo/host-calls"],
  },
  {
    name: "an arrow upwards inside a room",
    path: "consensus/raft/roles.ts",
    source: 'import type { NodeLog } from "../log/node_log.ts";\nexport type A = NodeLog;',
    want: ["ankylo/layers"],
  },
  {
    name: "compression by way of the whole module",
    path: "storage/lsm/flush_job.ts",
    source: 'import * as zlib from "node:zlib";\nzlib.deflateSync(1);\nzlib.deflate(1);',
    want: ["ankylo/host-calls"],
  },
  {
    name: "an import of a higher layer inside a shard",
    path: "sharding/shard/commands/put.ts",
    source: 'export type { Replica } from "../replica/replica.ts";',
    want: ["ankylo/layers"],
  },
  {
    name: "an import of sharding by backup that bypasses the interface",
    path: "server/backup/archiving/archiver.ts",
    source: 'export type { LogPart } from "../../../sharding/backup/log_reader.ts";',
    want: ["ankylo/layers"],
  },
  {
    name: "an import of the HTTP layer by the node",
    path: "server/backup/archiving/archiver.ts",
    source: 'export type { Route } from "../../requests/exchange/route.ts";',
    want: ["ankylo/layers"],
  },
  ...[
    ["requests/context", "requests/access/rights.ts"],
    ["requests/access", "requests/exchange/exchange.ts"],
    ["requests/exchange", "requests/forwarding/proxy.ts"],
    ["requests/forwarding", "requests/pipeline/serve.ts"],
    ["requests/pipeline", "api/openapi/document.ts"],
  ].map(([folder, target]) => ({
    name: `a type import of ${target} by server/${folder}`,
    path: `server/${folder}/work.ts`,
    source: `export type { Part } from "../../${target}";`,
    want: ["ankylo/layers"],
  })),
  {
    name: "a folder that has no layer",
    path: "sharding/shard/cache/entry.ts",
    source: 'export { pause } from "../model/pause.ts";',
    want: ["ankylo/layers"],
  },
  ...["node", "node/admin", "links", "backup"].map((folder) => ({
    name: `wall time in server/${folder}`,
    path: `server/${folder}/work.ts`,
    source: "export const now = (): number => Date.now();",
    want: ["ankylo/host-calls"],
  })),
  { name: "index.ts", path: "server/index.ts", source: "", want: ["ankylo/file-name"] },
  { name: "utils.ts", path: "storage/utils.ts", source: "", want: ["ankylo/file-name"] },
  { name: "a camel", path: "storage/blockCache.ts", source: "", want: ["ankylo/file-name"] },
  {
    name: "an object thrown",
    path: "server/app.ts",
    source: "throw { code: 1 };",
    want: ["ankylo/throw-error"],
  },
  {
    name: "a class thrown that is no error",
    path: "server/app.ts",
    source: 'throw new Response("no");',
    want: ["ankylo/throw-error"],
  },
  {
    name: "a lost promise of a function",
    path: "server/app.ts",
    source: "export async function work(): Promise<void> {}\nwork();",
    want: ["ankylo/floating-promise"],
  },
  {
    name: "a lost promise of an arrow, hidden by void",
    path: "server/app.ts",
    source: "const work = async (): Promise<void> => {};\nvoid work();",
    want: ["ankylo/floating-promise"],
  },
  {
    name: "a lost promise of a property test",
    path: "tests/server/app_test.ts",
    source: "fc.assert(property);",
    want: ["ankylo/floating-promise"],
  },
  {
    name: "a lost promise of a private method",
    path: "server/app.ts",
    source: "export class A {\n  async #b(): Promise<void> {}\n  c(): void { this.#b(); }\n}",
    want: ["ankylo/floating-promise"],
  },
];

for (const { name, path, source, want } of samples) {
  Deno.test(`lint plugin finds ${name}`, () => {
    deepEqual(rulesThatBite(path, source), want);
  });
}

const harmless: { name: string; path: string; source: string }[] = [
  {
    name: "an adapter that calls the host",
    path: "storage/env/clock_system.ts",
    source: "export const now = (): number => Date.now();",
  },
  {
    name: "the server's own calls of the host",
    path: "server/main.ts",
    source: "Deno.exit(await Promise.resolve(0));",
  },
  {
    name: "a door below",
    path: "sharding/router/router.ts",
    source: 'import { Engine } from "../../storage/mod.ts";\nnew Engine();',
  },
  {
    name: "properties named as the host's",
    path: "storage/engine.ts",
    source:
      "export const a = (b: { fetch: number; crypto: number }): number => b.fetch + b.crypto;",
  },
  {
    name: "a promise that is awaited, returned or caught",
    path: "server/app.ts",
    source: "async function work(): Promise<void> {}\nexport const a = () => work();\n" +
      "await work();\nwork().catch(report);\nfunction report(): void {}",
  },
  {
    name: "the composition root at every door",
    path: "server/assemble.ts",
    source: 'import { Engine } from "../storage/mod.ts";\nnew Engine();',
  },
  {
    name: "an error thrown again",
    path: "server/app.ts",
    source: "try { a(); } catch (error) { throw error; }\nfunction a(): void {}",
  },
];

for (const { name, path, source } of harmless) {
  Deno.test(`lint plugin lets pass ${name}`, () => {
    deepEqual(rulesThatBite(path, source), []);
  });
}

Deno.test("judgeImport() lets tests import whatever they test", () => {
  equal(judgeImport("tests/storage/engine_test.ts", "../../storage/engine.ts"), undefined);
});

Deno.test("judgeImport() knows the floor as a room of its own", () => {
  equal(judgeImport("storage/engine.ts", "./env/mod.ts"), undefined);
  equal(typeof judgeImport("storage/engine.ts", "./env/clock.ts"), "string");
  equal(typeof judgeImport("storage/env/clock.ts", "../engine.ts"), "string");
});
