import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import {
  readsExcessReason,
  type Transaction,
} from "../../../../sharding/shard/commands/transaction.ts";
import type { CommandResult } from "../../../../sharding/shard/model/command_result.ts";
import {
  type LargeReadsTarget,
  runWithLargeReads,
} from "../../../../sharding/shard/writes/large_reads.ts";
import { withApp } from "../../../support/server/real_node.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";

for (const shardCount of [1, 4]) {
  Deno.test(`a transaction has the same read limits on ${shardCount} shards`, () =>
    withApp(new MemoryDisk(), async (app) => {
      const send = async (body: object, key?: string) => {
        const headers = new Headers({ "content-type": "application/json", "ankylo-timeout": "2m" });
        if (key !== undefined) headers.set("idempotency-key", key);
        const init = { method: "POST", headers, body: JSON.stringify(body) };
        return await (await app.request("/v1/txn", init)).json();
      };
      const pages = (length: number): string[] =>
        Array.from({ length }, (_, at) => `page/${at % 6}`);
      await send({
        mutations: pages(6).map((key) => ({ op: "set", key, value: key.padEnd(1e6) })),
      });
      const mutations = [{ op: "add", key: "views", value: 1 }];
      for (const [before, count] of [18, 64].entries()) {
        const { reads, results } = await send({
          mutations,
          reads: ["views", ...pages(count), "no"],
        });
        deepEqual(results, [before + 1]);
        deepEqual(
          reads.map((read: { value: unknown } | null) => read && String(read.value).trim()),
          [before === 0 ? null : "1", ...pages(count), null],
        );
      }
      for (const [count, key, last] of [[70, undefined, 1], [18, "a", 4], [64, "b", 4]] as const) {
        const refused = await send({ mutations, reads: pages(count) }, key);
        deepEqual([refused.code, refused.key], ["invalid_request", `page/${last}`]);
      }
      const checks = [{ key: "views", versionstamp: null }];
      deepEqual((await send({ checks, mutations, reads: pages(64) })).failedChecks, [0]);
      equal((await send({ reads: ["views"] })).reads[0].value, 2);
    }, shardCount));
}

Deno.test("large reads are repeated while their values change, until the deadline", async () => {
  const command: Transaction = {
    kind: "transaction",
    checks: [],
    mutations: [{ op: "delete", key: "other" }],
    reads: ["page", "page"],
  };
  const value = { bytes: new Uint8Array(9e6), contentType: "text/plain", expiresAt: undefined };
  const committed = { outcome: "committed", version: 9, deletedCount: 0, reads: [] } as const;
  const resultOf = ({ checks: [check] }: Transaction): CommandResult => {
    if (check === undefined) {
      return { outcome: "invalid", key: "", reason: readsExcessReason(2 ** 24) };
    }
    const holds = "version" in check && check.key === "page" && check.version === 3;
    return holds ? committed : { outcome: "check_failed", failedChecks: [0] };
  };
  let version = 0;
  const target: LargeReadsTarget = {
    isKeyed: false,
    write: (one) => Promise.resolve(resultOf(one)),
    check: () => Promise.resolve(committed),
    read: () =>
      Promise.resolve({ ...committed, reads: Array(2).fill({ ...value, version: ++version }) }),
    hasTimeLeft: () => version < 6,
  };
  const result = await runWithLargeReads(command, target);
  ok(result.outcome === "committed");
  deepEqual(result.reads.map((read) => read?.version), [3, 3]);
  await rejects(runWithLargeReads(command, target), { code: "contended" });
});

for (const shardCount of [1, 8]) {
  Deno.test(`a retry gets its first result after its reads have grown, on ${shardCount} shards`, (test) =>
    withApp(new MemoryDisk(), async (app) => {
      const send = async (key: string, body: object) => {
        const headers = {
          "content-type": "application/json",
          "ankylo-timeout": "2m",
          "idempotency-key": key,
        };
        const init = { method: "POST", headers, body: JSON.stringify(body) };
        return await (await app.request("/v1/txn", init)).json();
      };
      const pages = (length: number): string[] =>
        Array.from({ length }, (_, at) => `page/${at % 24}`);
      const requests = new Map<string, { body: object; first: unknown }>();
      const begin = async (key: string, count: number, code?: string) => {
        const checks = [{ key: "flag", versionstamp: null }];
        const body = { checks, mutations: [{ op: "add", key, value: 1 }], reads: pages(count) };
        const first = await send(`${key}-${count}`, body);
        equal(first.code, code);
        requests.set(`${key}-${count}`, { body, first });
      };
      // The reads of the second will exceed a log entry.
      for (const count of [18, 72]) await begin("counter", count);
      for (const key of pages(24)) {
        await send(key, { mutations: [{ op: "set", key, value: key.padEnd(1e6) }] });
      }
      await begin("late", 18, "invalid_request");
      await send("flag", { mutations: [{ op: "set", key: "flag", value: 1 }] });
      for (const [key, { body, first }] of requests) {
        await test.step(key, async () => deepEqual(await send(key, body), first));
      }
    }, shardCount));
}
