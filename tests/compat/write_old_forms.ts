/**
 * Writes the data directory of a node that is pinned to an old peer protocol, with the responses that it gave. All its
 * commands are only in the log, in the forms of that protocol. This runs in the tree of 0.6.0, the last release that
 * writes them:
 *
 * ```
 * deno run -A --no-check tests/compat/write_old_forms.ts NAME PROTOCOL
 * ```
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { DenoDisk } from "../../storage/env/mod.ts";
import { until } from "../cluster/cluster_life.ts";
import type { Json } from "../conformance/caller.ts";
import { withNode } from "../server/cli/harness.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { callerOf } from "./features.ts";
import { filesOf } from "./write_folder.ts";
import { keptFiles, type KeptRelease } from "./write_release.ts";

/** A request below `/v1/`, such as `PUT kv/a`. */
export interface SavedRequest {
  readonly line: string;
  readonly body?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

/** A request and its response. */
export interface SavedExchange extends SavedRequest {
  readonly status: number;
  readonly text: string;
}

/** A data directory, and what its writer answered. */
export interface KeptOldForms extends Pick<KeptRelease, "files" | "writtenAtMicros"> {
  readonly protocol: number;
  readonly writes: readonly SavedExchange[];
  /** The history of every key that was written, the list of all keys and the retention rules, after all writes. */
  readonly reads: readonly SavedExchange[];
}

/** Sends a request, with a JSON content type unless it has another. */
export async function exchange(url: string, request: SavedRequest): Promise<SavedExchange> {
  const [method, path] = request.line.split(" ");
  const headers = { "content-type": "application/json", ...request.headers };
  const response = await fetch(`${url}/v1/${path}`, { method, headers, body: request.body });
  return { ...request, status: response.status, text: await response.text() };
}

async function writeOldForms(folder: string, protocol: number): Promise<KeptOldForms> {
  const writes: SavedExchange[] = [];
  const reads: SavedExchange[] = [];
  let files: Record<string, string> = {};
  await withNode(async (_, { url }) => {
    const call = callerOf(url, "");
    const keys = new Set<string>();
    const send: Send = async (line, body, headers) => {
      const text = typeof body === "string" ? body : JSON.stringify(body);
      const saved = await exchange(url, { line, body: text, headers });
      writes.push(saved);
      for (const { key } of (await call("GET kv")).entries) keys.add(String(key));
      await until(
        "the indexes",
        async () =>
          (await call("GET admin/indexes")).indexes.every(({ state }) => state === "ready"),
      );
      return saved.text === "" ? undefined : JSON.parse(saved.text);
    };
    for (const write of [writeNumbers, writeIndexes, writeRanges, writeJobs]) await write(send);
    const histories = [...keys].map((key) => `history/${encodeURIComponent(key)}`);
    for (const path of [...histories, "kv", "admin/retention"]) {
      reads.push(await exchange(url, { line: `GET ${path}` }));
    }
    files = filesOf(new DenoDisk(), folder);
  }, { dataDir: `${folder}/data`, shards: 3, autovacuum: false, peerProtocol: protocol });
  deepEqual(Object.keys(files).filter((path) => path.endsWith(".sst")), []);
  const writtenAtMicros = Date.now() * 1_000;
  return { files: keptFiles(folder, files), writtenAtMicros, protocol, writes, reads };
}

type Send = (
  line: string,
  body?: string | object,
  headers?: SavedRequest["headers"],
) => Promise<Json>;

const spread: readonly number[] = [0, 1, 2, 3, 4, 5];

/** Before protocol 14, arithmetic uses doubles. Before 19, each operation of a batch is a command with its own record. */
async function writeNumbers(send: Send): Promise<void> {
  const add = (key: string, value: number) => ({ op: "add", key, value });
  for (const value of [0.1, 0.2]) await send("POST txn", { mutations: [add("sum", value)] });
  await send("PUT kv/least", "1.50");
  await send("POST txn", { mutations: [{ op: "min", key: "least", value: 2 }] });
  for (const value of [0.1, 0.7]) {
    await send("POST txn", { mutations: spread.map((at) => add(`spread/${at}`, value)) });
  }
  const operations = [
    ...spread.flatMap((at) => [add(`batch/${at}`, 0.1), add(`batch/${at}`, 0.2)]),
    { op: "get", key: "batch/0" },
  ];
  await send("POST batch", { operations }, { "idempotency-key": "batch" });
  await send("POST txn", { mutations: [add("once", 1)] }, { "idempotency-key": "once" });
  for (const at of spread) await send(`PUT kv/word/${at}`, '"text"');
  await send("POST txn", { mutations: spread.map((at) => add(`word/${at}`, 1)) });
}

/** Before protocol 14, an index rounds numbers and skips some JSON. Before 16, paths have no array positions. */
async function writeIndexes(send: Send): Promise<void> {
  await send("PUT kv/user/first", '{"id":1234567890123456789}');
  await send("PUT admin/indexes?prefix=user/&fields=id", { unique: true });
  await send("PUT kv/user/neighbor", '{"id":1234567890123456788}');
  await send("PUT kv/user/plain", { id: 7 });
  await send("PUT kv/user/twin", { id: 7 });
  await send("PUT kv/user/bom", '\ufeff{"id":8}');
  await send("PUT kv/user/suffix", { id: 9 }, { "content-type": "application/ld+json" });

  await send("PUT admin/indexes?prefix=post/&fields=tags.0", { unique: true });
  await send("PUT kv/post/array", { tags: ["a", "b"] });
  await send("PUT kv/post/object", { tags: { 0: "c" } });
  await send("PUT kv/post/twin", { tags: { 0: "c" } });
  // The older rules accept this, and the current ones would not while both keys exist.
  await send("PUT kv/post/second", { tags: ["a"] });
  await send("DELETE kv/post/second");
  await send("POST txn", {
    checks: [{ key: "post/object", where: ["tags.0=c"] }],
    mutations: [{ op: "set", key: "checked", value: 1 }],
  });
}

/** Before protocol 14, a retention rule is a command of each shard. */
async function writeRanges(send: Send): Promise<void> {
  await send("PUT admin/retention?prefix=user/", { versions: 3 });
  for (const at of spread) await send(`PUT kv/gone/${at}`, { at });
  await send("DELETE kv?prefix=gone/");
}

/** Before protocol 16, jobs have no IDs or records, and their moves are not marked. */
async function writeJobs(send: Send): Promise<void> {
  const take = async (name: string): Promise<string> =>
    (await send(`POST queue/${name}/take?for=1d&wait=30s`)).id;
  const fail = async (name: string) =>
    send(`POST queues/${name}/release`, { id: await take(name), reason: "failed", delay: "0s" });
  for (const name of ["waiting", "running", "done"]) await send(`POST queue/${name}`, `"${name}"`);
  await send("POST queue/delayed?delay=1d", '"delayed"');
  for (const name of ["retried", "dead"]) {
    await send(`POST queue/${name}?attempts=2`, `"${name}"`);
    await fail(name);
  }
  await fail("dead");
  await take("running");
  await send(`DELETE queue/done/${await take("done")}`);
}

if (import.meta.main) {
  const [name, protocol] = Deno.args;
  await withFolder(async (folder) => {
    const packed = gzipSync(JSON.stringify(await writeOldForms(folder, Number(protocol))));
    await Deno.writeFile(new URL(`old_forms/${name}.json.gz`, import.meta.url), packed);
  });
}
