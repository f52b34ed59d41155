import { deepEqual, equal, ok } from "node:assert/strict";
import { appConfig } from "../../../../../server/requests/context/context.ts";
import type { Exchange } from "../../../../../server/requests/exchange/exchange.ts";
import { type BatchOperation, type Database, ShardError } from "../../../../../server/node/mod.ts";
import { identityOfBatch } from "../../../../../server/api/routes/keys/batch_identity.ts";
import { readOperation } from "../../../../../server/api/routes/keys/mutations.ts";
import { LocalDatabase } from "../../../../../sharding/shard/database_local.ts";
import { runSteps, silentLogger } from "../../../../../storage/env/mod.ts";
import * as fc from "../../../../support/fast_check.ts";
import { application } from "../../../../support/server/application.ts";
import { idleNode } from "../../../../support/server/harness.ts";
import { type RealNode, withNode } from "../../../../support/server/real_node.ts";

/** A patch that appends its own letter, so that the value of its key shows how often it ran. */
interface Item {
  readonly key: string;
  readonly length: number;
}

interface Attempt {
  /** Its node's `--value-size-max`. */
  readonly limit: number;
  /** The node stops after this many operations. */
  readonly runCount?: number;
  /** The shard of this key does not respond, until a number of lookups have timed out. */
  readonly outage?: { readonly key: string; readonly timeoutCount?: number };
}

/** One batch with an idempotency key, and nodes with different limits that share a database. */
class RetriedBatch {
  static #count = 0;
  readonly #name = `batch${RetriedBatch.#count++}`;
  readonly #open: RealNode;
  readonly #items: readonly Item[];
  readonly #operations: readonly object[];
  readonly #body: string;

  private constructor(open: RealNode, items: readonly Item[]) {
    this.#open = open;
    this.#items = items;
    this.#operations = items.map(({ key, length }, at) => ({
      op: "patch",
      key: `${this.#name}/${key}`,
      value: [{ op: "add", path: "/-", value: String.fromCharCode(65 + at).repeat(length) }],
    }));
    this.#body = JSON.stringify({ operations: this.#operations });
  }

  /** Creates the lists of a new batch. */
  static async create(open: RealNode, items: readonly Item[]): Promise<RetriedBatch> {
    const batch = new RetriedBatch(open, items);
    const sets = [...new Set(items.map(({ key }) => key))]
      .map((key) => readOperation({ op: "set", key: `${batch.#name}/${key}`, value: [] }, "", 2));
    await open.node.database.batch(sets, { deadlineMs: Infinity });
    return batch;
  }

  /** Returns the status of each operation. */
  async send({ limit, runCount = Infinity, outage }: Attempt): Promise<number[]> {
    const { node, clock } = this.#open;
    let timeoutCount = outage?.timeoutCount ?? Infinity;
    const isDown = (key: string): boolean =>
      outage !== undefined && timeoutCount > 0 && key === `${this.#name}/${outage.key}`;
    const noLeader = new ShardError("no_leader", "The shard has no leader");
    const batch: Database["batch"] = async (operations, options) => {
      const places = [...operations.keys()].slice(0, Math.max(0, runCount))
        .filter((at) => !isDown(operations[at].key));
      runCount -= operations.length;
      const results = await node.database.batch(places.map((at) => operations[at]), {
        ...options,
        positions: places.map((at) => options.positions?.[at] ?? at),
      });
      const stopped = new ShardError("outcome_unknown", "The node has stopped");
      return operations.map(({ key }, at) =>
        results[places.indexOf(at)] ?? { kind: "failed", error: isDown(key) ? noLeader : stopped }
      );
    };
    const local = node.database as LocalDatabase;
    local.recordOf = async (key, options) => {
      if (!isDown(key)) return await LocalDatabase.prototype.recordOf.call(local, key, options);
      await clock.sleep(Math.max(0, options.deadlineMs - clock.monotonicMs()) + 2);
      timeoutCount--;
      throw noLeader;
    };
    const database = new Proxy(node.database, {
      get(target, name): unknown {
        const member = name === "batch" ? batch : Reflect.get(target, name);
        return typeof member === "function" ? member.bind(target) : member;
      },
    });
    const closing = new AbortController();
    const { app } = application({
      ...{ database, clock, cluster: node.cluster, peers: node.peers, node: idleNode() },
      logger: silentLogger,
      config: appConfig({ valueSizeBytesMax: limit }),
      closing: closing.signal,
      onFatal(error): void {
        throw error;
      },
    });
    const response = await app.request("/v1/batch", {
      method: "POST",
      headers: {
        "content-type": "application/json",
        "idempotency-key": this.#name,
        ...outage && { "ankylo-timeout": "3s" },
      },
      body: this.#body,
    });
    const { results } = await response.json();
    closing.abort();
    return results?.map(({ status }: { status: number }) => status) ?? [];
  }

  /** Runs it as release 0.6.0 does, which numbers only the operations that it accepts. */
  async sendToOldNode({ limit, runCount }: Attempt): Promise<void> {
    const { node: { database }, clock } = this.#open;
    const items = this.#operations.filter((_, at) => this.#items[at].length <= limit);
    const header = (name: string): string | null => name === "idempotency-key" ? this.#name : null;
    const exchange = { header, caller: { id: "" } } as Exchange;
    const body = { form: "json", bytes: new TextEncoder().encode(this.#body), items };
    const request = await runSteps(identityOfBatch(exchange, body), clock);
    const operations: BatchOperation[] = items.map((item) => readOperation(item, "", limit));
    await database.batch(operations.slice(0, runCount), { request, deadlineMs: Infinity });
  }

  /** Returns how often each operation was applied. */
  counts(): Promise<number[]> {
    return Promise.all(this.#items.map(async ({ key, length }, at) => {
      const { value } = await this.#open.node.database.get(`${this.#name}/${key}`, {
        deadlineMs: Infinity,
      });
      return (value?.bytes.filter((byte) => byte === 65 + at).length ?? 0) / length;
    }));
  }

  /** Sends it, and checks that nothing has run twice, and that each success is the operation's own. */
  async check(attempt: Attempt): Promise<number[]> {
    const statuses = await this.send(attempt);
    const counts = await this.counts();
    ok(
      statuses.length > 0 &&
        statuses.every((one) => [200, 413, 504, attempt.outage && 503].includes(one)),
      `${statuses}`,
    );
    ok(
      counts.every((count, at) => statuses[at] === 200 ? count === 1 : count <= 1),
      `${statuses}: ${counts}`,
    );
    return statuses;
  }
}

const items = fc.array(
  fc.record({ key: fc.constantFrom("a", "b", "c"), length: fc.constantFrom(1, 200, 400) }),
  { minLength: 2, maxLength: 6 },
);
const limit = fc.constantFrom(100, 300, 500);
const runCount = fc.constantFrom(1, 2, 3, Infinity);

function withCluster(protocol: number, test: (open: RealNode) => Promise<void>): Promise<void> {
  return withNode(
    async (open) => {
      await open.node.cluster.created;
      equal(open.node.database.hasLegacyBatches, protocol === 19);
      await test(open);
    },
    undefined,
    2,
    protocol,
  );
}

for (const protocol of [19, 20]) {
  // Guarantee: REQ-2
  Deno.test(`at version ${protocol}, an operation never gets the result of a refused one on its key`, () =>
    withCluster(protocol, async (open) => {
      const batch = await RetriedBatch.create(open, [
        { key: "a", length: 400 },
        { key: "a", length: 1 },
      ]);
      deepEqual(await batch.send({ limit: 500, runCount: 1 }), [200, 504]);
      deepEqual(await batch.send({ limit: 100 }), [413, 200]);
      deepEqual(await batch.counts(), [1, 1]);
    }));

  // Guarantee: REQ-2
  Deno.test(`at version ${protocol}, partial attempts under any limits apply each operation once`, () =>
    withCluster(protocol, (open) =>
      fc.assert(
        fc.property(
          items,
          fc.array(fc.record({ limit, runCount }), { minLength: 2, maxLength: 3 }),
          async (items, attempts) => {
            const batch = await RetriedBatch.create(open, items);
            for (const attempt of attempts) await batch.check(attempt);
            const statuses = await batch.check({ limit: 500 });
            if (protocol === 20) deepEqual(statuses, items.map(() => 200));
          },
        ),
        { numRuns: 100 },
      )));
}

// Guarantee: REQ-2
Deno.test("a whole attempt of release 0.6.0 is repeated under no limit", () =>
  withCluster(19, (open) =>
    fc.assert(
      fc.property(items, limit, limit, limit, async (items, first, second, third) => {
        const batch = await RetriedBatch.create(open, items);
        await batch.sendToOldNode({ limit: first });
        await batch.check({ limit: second });
        await batch.check({ limit: third });
      }),
      { numRuns: 100 },
    )));

// Guarantee: REQ-2
Deno.test("a partial attempt of release 0.6.0 is completed under its limit", () =>
  withCluster(19, (open) =>
    fc.assert(
      fc.property(items, limit, runCount, async (items, limit, runCount) => {
        const batch = await RetriedBatch.create(open, items);
        await batch.sendToOldNode({ limit, runCount });
        const statuses = await batch.check({ limit });
        const accepted = items.filter(({ length }) => length < limit);
        // Otherwise a lower limit could have left the same records.
        const isClear = accepted.every((one, at) =>
          accepted.slice(at).every(({ key, length }) => key !== one.key || length >= one.length)
        );
        if (isClear) deepEqual(statuses, items.map(({ length }) => length < limit ? 200 : 413));
      }),
      { numRuns: 100 },
    )));

/** Returns items such as `a400`: a key and a length. */
function itemsOf(text: string): Item[] {
  return text.split(" ").map((word) => ({ key: word[0], length: Number(word.slice(1)) }));
}

// Guarantee: AVL-4
Deno.test("at version 19, an unavailable shard fails only its own operations of a first attempt", async (test) => {
  const cases = [
    ["a1 b400 c1", { key: "a" }, [503, 413, 200]],
    ["a400 b1 c1", { key: "a" }, [413, 200, 200]],
    ["a1 b400 c1 d1", { key: "c" }, [200, 413, 503, 200]],
    ["a1 b400 c1", { key: "a", timeoutCount: 1 }, [200, 413, 200]],
  ] as const;
  await withCluster(19, async (open) => {
    for (const [text, outage, statuses] of cases) {
      await test.step(`${text}, ${JSON.stringify(outage)}`, async () => {
        const batch = await RetriedBatch.create(open, itemsOf(text));
        deepEqual(await batch.check({ limit: 300, outage }), statuses);
        const completed = statuses.map((status) => status === 503 ? 200 : status);
        deepEqual(await batch.check({ limit: 300 }), completed);
      });
    }
  });
});

// Guarantee: REQ-2
Deno.test("an unavailable shard does not hide an attempt of release 0.6.0 under another limit", async (test) => {
  const cases = [
    ["a1 b400 c1", undefined, [200, 200, 200]],
    ["a1 b400 c1", { key: "a" }, [503, 200, 200]],
    ["a400 b1 c1", { key: "b" }, [200, 503, 200]],
    ["a1 b400 c1 d1", { key: "c" }, [200, 503, 503, 200]],
    ["a1 b400 c1", { key: "c" }, [200, 503, 503]],
    ["a1 b400 c1", { key: "c", timeoutCount: 1 }, [200, 200, 200]],
    ["a1 b400 c1 d1", { key: "b" }, [200, 503, 200, 200]],
  ] as const;
  await withCluster(19, async (open) => {
    for (const [text, outage, statuses] of cases) {
      await test.step(`${text}, ${JSON.stringify(outage)}`, async () => {
        const batch = await RetriedBatch.create(open, itemsOf(text));
        await batch.sendToOldNode({ limit: 300 });
        deepEqual(await batch.check({ limit: 500, outage }), statuses);
        await batch.check({ limit: 500 });
        deepEqual(await batch.counts(), statuses.map(() => 1));
      });
    }
  });
});
