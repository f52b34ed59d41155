import { deepEqual, equal, match, notEqual, ok, rejects } from "node:assert/strict";
import type { Client } from "../../../../client/mod.ts";
import { coverageKey, decodeCoverage } from "../../../../server/backup/record_coverage.ts";
import { ShardImports } from "../../../../server/backup/standby/shard_imports.ts";
import {
  fetchSegment,
  listLogAfter,
  LogConsolidator,
  mergeIdempotencyRecords,
  openScratch,
  segmentName,
  takeIncrementalBackup,
} from "../../../../storage/mod.ts";
import { SiteClients, urlsOf } from "../../../sim/switchover/site_clients.ts";
import { archiveUrl, type Site } from "../../../sim/switchover/sites.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { isFenced } from "../fencing/failover.ts";
import { Pair, scenario } from "../switchover/pair.ts";

const scopeHeader = "ankylo-retry-scope";

/** An application behind a load balancer, which can lose a write and hold its retries back. */
class Application {
  readonly clients: SiteClients;
  target: Site;
  #isHolding = false;
  #heldCount = 0;

  constructor(readonly pair: Pair) {
    this.clients = new SiteClients(pair.sites);
    this.target = pair.east;
  }

  connect(): Client {
    return this.clients.connect(urlsOf(this.target), { routing: false });
  }

  /** Starts a call whose first write after `arm` gets no response. Its result is available after `release`. */
  async inDoubt(
    call: (db: Client, arm: () => void) => Promise<unknown>,
    { isApplied = true } = {},
  ): Promise<{ readonly result: Promise<unknown> }> {
    const before = this.#heldCount;
    let [isArmed, isLost] = [false, false];
    this.#isHolding = true;
    const fetch: typeof globalThis.fetch = async (url, init) => {
      if (isLost && this.#isHolding) return new Response(null, { status: 502 });
      const headers = new Headers(init?.headers);
      const loses = isArmed && !isLost && headers.has(scopeHeader);
      if (!loses || isApplied) {
        const response = await this.clients.fetch(
          `${url}`.replace("balancer", this.target.names[0]),
          init,
        );
        if (!loses) return response;
      }
      isLost = true;
      this.#heldCount++;
      throw new TypeError("Connection reset");
    };
    const db = this.clients.connect(["http://balancer"], { fetch, routing: false, timeout: "4m" });
    const result = call(db, () => isArmed = true).catch(({ code }) => code);
    await this.pair.sites.until(() => this.#heldCount > before, 10_000);
    return { result };
  }

  add(key: string, options?: { isApplied: boolean }): ReturnType<Application["inDoubt"]> {
    return this.inDoubt((db, arm) => (arm(), db.add(key, 1)), options);
  }

  release(target: Site): void {
    this.target = target;
    this.#isHolding = false;
  }

  put(site: Site, headers: Record<string, string>): Promise<Response> {
    return this.clients.fetch(`${urlsOf(site)[0]}/v1/kv/plain`, {
      method: "PUT",
      body: "1",
      headers,
    });
  }

  async scopeOf(site: Site): Promise<string> {
    const response = await this.put(site, { "idempotency-key": "ask", prefer: "retry-scope" });
    equal(response.status, 428);
    return response.headers.get(scopeHeader) ?? "";
  }
}

function withApplication(
  name: string,
  options: Parameters<typeof scenario>[1],
  test: (app: Application, pair: Pair) => Promise<void>,
): void {
  scenario(name, options, (pair) => {
    const app = new Application(pair);
    return app.clients.enter(() => test(app, pair));
  });
}

async function failOver({ sites, east, west }: Pair): Promise<void> {
  for (const name of east.names) east.kill(name);
  await west.insist(({ standby }, options) => {
    ok(standby);
    return standby.promote({ ...options, force: true });
  });
  await sites.until(() =>
    west.call(({ clusterRole }) => Promise.resolve(clusterRole.role === "primary"))
  );
}

/** Leaves one write of each kind in doubt. Returns a function that retries them on a cluster, and checks the effects. */
async function everyKindInDoubt(
  app: Application,
  name: string,
): Promise<(site: Site) => Promise<void>> {
  const keys = (kind: string): string[] =>
    [..."abcdef"].map((letter) => `${name}/${kind}/${letter}`);
  const calls: [Parameters<Application["inDoubt"]>[0], unknown][] = [
    [(db, arm) => (arm(), db.add(`${name}/single`, 1)), 1],
    [(db, arm) => (arm(), Promise.all(keys("batch").map((key) => db.add(key, 1)))), [
      1,
      1,
      1,
      1,
      1,
      1,
    ]],
    [async (db, arm) => {
      arm();
      await db.transaction(async (tx) => {
        for (const key of keys("txn")) tx.set(key, Number(await tx.get(key) ?? 0) + 1);
      });
      return await db.get(keys("txn")[5]);
    }, 1],
    [async (db, arm) => {
      await Promise.all(keys("range").map((key) => db.set(key, 1)));
      arm();
      return await db.deleteAll({ prefix: `${name}/range/` });
    }, 6],
    [async (db, arm) => {
      arm();
      await db.queue(`${name}-added`).add("job");
      return (await db.queue(`${name}-added`).stats()).ready;
    }, 1],
    [async (db, arm) => {
      const queue = db.queue(`${name}-acked`);
      await Promise.all([queue.add(1), queue.add(2)]);
      const jobs = await queue.take({ limit: 2, lease: "10m" });
      arm();
      return await Promise.all(jobs.map((job) => queue.ack(job)));
    }, [true, true]],
  ];
  const results: Promise<unknown>[] = [];
  for (const [call] of calls) results.push((await app.inDoubt(call)).result);
  const headers = {
    "content-type": "application/json",
    "idempotency-key": name,
    [scopeHeader]: await app.scopeOf(app.target),
  };
  const grant = async (site: Site): Promise<{ id: string }> => {
    const init = { method: "POST", headers, body: '{"ttl":"10m"}' };
    return await (await app.clients.fetch(`${urlsOf(site)[0]}/v1/leases`, init)).json();
  };
  const lease = await grant(app.target);
  ok(lease.id);
  return async (site) => {
    app.release(site);
    deepEqual(await Promise.all(results), calls.map(([, expected]) => expected));
    deepEqual(await grant(site), lease);
  };
}

const layouts = {
  "fewer shards": { east: { shardCount: 3 }, west: { shardCount: 1 } },
  "placed shards": {
    east: { nodeCount: 3, shardCount: 3 },
    west: { shardCount: 2 },
    isLong: true,
  },
};

for (const [layout, options] of Object.entries(layouts)) {
  withApplication(
    `writes in doubt apply once across a switchover with ${layout}`,
    options,
    async (app, pair) => {
      const { east, west, sites } = pair;
      const isPlaced = layout === "placed shards";
      if (isPlaced) {
        const command = { kind: "rebalance", replicaCount: 1 } as const;
        ok((await east.insist(({ cluster }, given) => cluster.run(command, given))).isDone);
        await sites.until(async () => {
          const shards = await east.insist(({ cluster }, given) => cluster.shards(given));
          return shards.every(({ replicas }) => replicas.length === 1) &&
            east.call(({ cluster }) => Promise.resolve(!cluster.resharding));
        });
      }
      for (
        const [from, to] of isPlaced ? [[east, west]] : [[east, west], [west, east], [east, west]]
      ) {
        const name = `at${Math.floor(sites.clock.monotonicMs())}`;
        const check = await everyKindInDoubt(app, name);
        const unapplied = await app.add(name, { isApplied: false });
        await pair.switchOver(from.peer, to.peer);
        await check(to);
        equal(await unapplied.result, 1);
      }
    },
  );
}

withApplication("after a failover, a write in doubt gets its archived result or is unknown", {
  east: { shardCount: 2 },
}, async (app, pair) => {
  const check = await everyKindInDoubt(app, "archived");
  await pair.sites.clock.sleep(3_000);
  const unknown = await app.add("lost", { isApplied: false });
  await failOver(pair);
  await check(pair.west);
  equal(await unknown.result, "unknown");
  equal(await app.connect().get("lost"), undefined);
});

// Guarantee: REQ-2
for (const protocolVersion of [19, 20]) {
  withApplication(
    `a batch of a primary at version ${protocolVersion} keeps its results on a standby at version 20`,
    { east: { protocolVersion } },
    async (app, pair) => {
      const add = { op: "add", key: "n", value: 1 };
      // Version 19 does not count the refused operation.
      const body = JSON.stringify({ operations: [{ op: "touch", key: "n" }, add, add] });
      const send = async (site: Site): Promise<unknown[]> => {
        const headers = { "content-type": "application/json", "idempotency-key": "batch" };
        const init = { method: "POST", headers, body };
        const response = await app.clients.fetch(`${urlsOf(site)[0]}/v1/batch`, init);
        const { results } = await response.json();
        return results.map(({ status, value }: Record<string, unknown>) => value ?? status);
      };
      deepEqual(await send(pair.east), [400, 1, 2]);
      await pair.switchOver();
      deepEqual(await send(pair.west), [400, 1, 2]);
      equal(
        await pair.west.call(({ database }) => Promise.resolve(database.hasLegacyBatches)),
        protocolVersion === 19,
      );
    },
  );
}

withApplication("writes that are not in doubt follow a failover", {}, async (app, pair) => {
  const { east, west, sites } = pair;
  const connect = (): Client => app.clients.connect(urlsOf(east, west), { timeout: "1m" });
  const idle = connect();
  await idle.add("idle", 1);
  await sites.clock.sleep(3_000);
  east.kill("east0");
  const waiting = connect().add("new", 1);
  await failOver(pair);
  // An attempt that names a scope is in doubt even after a refused connection.
  await rejects(idle.add("idle", 1), { code: "unknown" });
  deepEqual([await idle.add("idle", 1), await waiting], [2, 1]);
});

withApplication(
  "an unrelated cluster does not apply a write in doubt",
  {},
  async (app, { sites }) => {
    const other = await sites.open("other", { isArchiving: false });
    const { result } = await app.add("n");
    app.release(other);
    equal(await result, "unknown");
    equal(await app.connect().get("n"), undefined);
  },
);

withApplication("a failed condition stays failed on the successor", {}, async (app, pair) => {
  const { result } = await app.inDoubt((db, arm) => (arm(), db.set("k", 2, { ifVersion: null })));
  await pair.switchOver();
  app.target = pair.west;
  await app.connect().delete("k");
  app.release(pair.west);
  equal(await result, "conflict");
});

/** Each prepares the archive, so that a new standby finds a record only there. */
const sources: Record<string, (pair: Pair) => Promise<unknown>> = {
  "a full backup": ({ east }) =>
    east.call(({ archives }) => archives.run(archiveUrl, "full"), 60_000),
  "an incremental backup": async (pair) => {
    const made = await takeIncrementalBackup({
      ...await archiveOf(pair),
      kind: "incremental",
      job: "1",
    });
    equal(made?.fallbackReason, undefined);
  },
  "a consolidated segment": async (pair) => {
    const archive = await archiveOf(pair);
    const { length } = await archive.store.list(`${archive.folder}log/`);
    await new LogConsolidator(archive).run(archive);
    equal((await archive.store.list(`${archive.folder}log/`)).length, length + 1);
  },
};

async function archiveOf({ sites: { store, clock } }: Pair) {
  const [{ name }] = await store.list("past/");
  const scratch = await openScratch({ disk: new MemoryDisk(), directory: "/scratch" });
  return {
    store,
    clock,
    scratch,
    folder: `${name.slice(5, -5)}/`,
    position: Number.MAX_SAFE_INTEGER,
  };
}

for (const [source, prepare] of Object.entries(sources)) {
  withApplication(`a new standby takes the records from ${source}`, {}, async (app, pair) => {
    const { sites, east, west } = pair;
    west.kill("west0");
    // An incremental backup must be smaller than the full one, so none of its segments may contain the ballast.
    await app.connect().set("ballast", sites.random.bytes(60_000));
    await sites.clock.sleep(3_000);
    await sources["a full backup"](pair);
    const [applied, unapplied] = [await app.add("a"), await app.add("b", { isApplied: false })];
    // These take two batch commands.
    const batch = await app.inDoubt(async (db, arm) => {
      const addAll = (): Promise<number[]> =>
        Promise.all(Array.from({ length: 70 }, (_, at) => db.add(`c${at}`, 1, { field: "n" })));
      await addAll();
      arm();
      return await addAll();
    });
    await sites.clock.sleep(3_000);
    const segments = await sites.store.list(`${(await archiveOf(pair)).folder}log/`);
    await prepare(pair);
    for (const { name } of segments) await sites.store.delete(name);
    const north = await sites.open("north", { delayMs: 0, shardCount: 2 });
    await sites.clock.sleep(3_000);
    await new Pair(sites, east, north).switchOver();
    app.release(north);
    deepEqual(await batch.result, Array(70).fill(2));
    deepEqual([await applied.result, await unapplied.result], [1, 1]);
  });
}

withApplication(
  "a segment covers no record for a standby before release 0.6.0",
  {},
  async (app, pair) => {
    const db = app.connect();
    const coverageOfNextSegment = async (): Promise<{ older: boolean; current: boolean }> => {
      await db.add("n", 1);
      await pair.sites.clock.sleep(3_000);
      const archive = await archiveOf(pair);
      const [segment] = (await listLogAfter(archive, 0)).segments.toSorted((a, b) => b.to - a.to);
      const { from, to } = segment;
      using fetched = await fetchSegment(segment, archive);
      using merge = await mergeIdempotencyRecords([{ fetched, after: from, to }], archive);
      const { cursor } = merge;
      ok(cursor !== undefined && cursor.key === coverageKey);
      const bytes = cursor.source.subarray(cursor.valueStart, cursor.valueEnd);
      // This is how releases 0.4.0 and 0.5.0 decode it.
      const older = JSON.parse(new TextDecoder().decode(bytes));
      return { older: older.from < to, current: decodeCoverage(bytes).from === from };
    };
    deepEqual(await coverageOfNextSegment(), { older: false, current: true });
    await Promise.all([..."abc"].map((key) => db.add(key, 1)));
    deepEqual(await coverageOfNextSegment(), { older: false, current: true });
  },
);

withApplication("a pending log carries the records", {}, async (app, pair) => {
  await pair.east.restart(100);
  await pair.sites.clock.sleep(15_000);
  const { result } = await app.add("n");
  await pair.sites.clock.sleep(3_000);
  ok((await pair.sites.store.list("")).some(({ name }) => name.includes("/pending/")));
  await failOver(pair);
  app.release(pair.west);
  equal(await result, 1);
});

/** Makes standbys import no idempotency record, as before release 0.4.0. */
function withoutRecords(): DisposableStack {
  const { add } = ShardImports.prototype;
  ShardImports.prototype.add = function (write, indexCount) {
    return write.entry?.startsWith(coverageKey)
      ? Promise.resolve()
      : add.call(this, write, indexCount);
  };
  const undo = new DisposableStack();
  undo.defer(() => void (ShardImports.prototype.add = add));
  return undo;
}

for (const waitMs of [3_000, 700_000]) {
  const name = `a standby that was upgraded ${
    waitMs < 600_000 ? "just" : "long"
  } before a switchover`;
  const isRecent = waitMs < 600_000;
  withApplication(`${name} ${isRecent ? "begins a new" : "keeps the"} scope`, {
    west: { nodeCount: 2 },
    isLong: true,
  }, async (app, pair) => {
    const { sites, east, west } = pair;
    using olderRelease = withoutRecords();
    const scope = await app.scopeOf(east);
    const { result } = await app.add("n");
    await sites.clock.sleep(3_000);
    olderRelease.dispose();
    await west.restart(100);
    await sites.clock.sleep(5_000);
    await sites.clock.sleep(waitMs);
    await pair.switchOver();
    app.release(west);
    equal(await result, "unknown");
    equal(await app.connect().get("n"), 1);
    equal(await app.scopeOf(west) === scope, !isRecent);
  });
}

withApplication("a plain HTTP client restricts a write to a retry scope", {}, async (app, pair) => {
  const { sites, east, west } = pair;
  const scope = await app.scopeOf(east);
  equal((await east.contents()).has("plain"), false);
  const put = async (site: Site, key: string, given = scope): Promise<{ code?: string }> =>
    await (await app.put(site, { "idempotency-key": key, [scopeHeader]: given })).json();
  const first = await put(east, "1");
  equal(first.code, undefined);
  equal((await put(east, "2", "east")).code, "invalid_request");
  equal((await app.put(east, { [scopeHeader]: scope })).status, 400);
  equal((await put(west, "1")).code, "standby");
  await sites.clock.sleep(3_000);
  await failOver(pair);
  deepEqual(await put(west, "1"), first);
  equal((await put(west, "2")).code, "retry_scope_changed");
  const next = await app.scopeOf(west);
  match(next, new RegExp(`^\\w{24}; age=\\d+; previous=${scope}$`));
  notEqual(next.slice(0, 24), scope);
  equal((await put(west, "2", next)).code, undefined);
});

for (const hasRecords of [true, false]) {
  const name = `a switchover ${hasRecords ? "with" : "without"} records`;
  withApplication(`${name} neither fails, repeats nor reorders the writes of a batch`, {
    east: { nodeCount: 3, shardCount: 2 },
    west: { nodeCount: 2 },
    isLong: true,
  }, async (app, pair) => {
    const { sites, east, west } = pair;
    using _olderRelease = hasRecords ? undefined : withoutRecords();
    let isOver = false;
    const loops = Array.from({ length: 6 }, async (_, client) => {
      const db = app.clients.connect(urlsOf(east, west));
      for (let n = 1; !isOver; n++) {
        const sums = await Promise.all([..."aba"].map((key) => db.add(key + client, 1)));
        deepEqual(sums, [2 * n - 1, n, 2 * n]);
        await sites.clock.sleep(sites.random.below(10));
      }
    });
    await Promise.all([...loops, pair.switchOver().then(() => isOver = true)]);
  });
}

withApplication(
  "a restored cluster knows only the requests whose writes it has",
  {},
  async (app, pair) => {
    const { sites, east } = pair;
    const before = await app.add("before");
    const until = await east.call(({ database }) => Promise.resolve(database.versionNow));
    const after = await app.add("after");
    await sites.clock.sleep(3_000);
    const restored = await sites.open("north", { isArchiving: false });
    await restored.insist(async ({ standby }, options) => {
      ok((await standby?.follow({ from: archiveUrl, until }, options))?.isDone);
    });
    app.release(restored);
    deepEqual([await before.result, await after.result], [1, "unknown"]);
    equal(await app.connect().get("after"), undefined);
  },
);

for (const hasWaited of [true, false]) {
  const name = hasWaited ? "a fenced primary" : "a primary that is about to be fenced";
  withApplication(
    `${name} does not confirm a write that the failover lost`,
    {},
    async (app, pair) => {
      const { sites, east, west } = pair;
      const headers = { "idempotency-key": "1", [scopeHeader]: await app.scopeOf(east) };
      east.archiveFault = "failing";
      const { result } = await app.add("lost");
      equal((await app.put(east, headers)).status, 200);
      await failOver(pair);
      east.archiveFault = undefined;
      await east.start("east0");
      if (hasWaited) await sites.until(() => isFenced(east));
      ok((await app.put(east, headers)).status > 500);
      app.release(east);
      await sites.clock.sleep(5_000);
      app.release(west);
      equal(await result, "unknown");
      equal(await app.connect().get("lost"), undefined);
    },
  );
}

withApplication(
  "the age of a scope does not include the old primary's clock error",
  {},
  async (app, pair) => {
    const { sites: { clock, store }, west } = pair;
    // The promotion moves the versions beyond this segment.
    const to = clock.wallMicros() + 30_000_000;
    const { folder } = await archiveOf(pair);
    await store.put(segmentName({ folder, from: to - 1, to, job: undefined }), new Uint8Array(1));
    const startMs = clock.monotonicMs();
    await failOver(pair);
    const ageMs = Number(/age=(\d+)/.exec(await app.scopeOf(west))?.[1]);
    ok(ageMs <= clock.monotonicMs() - startMs, `The age is ${ageMs} ms`);
  },
);

const shortages: Record<string, (app: Application, site: Site) => Promise<void> | void> = {
  "over its quota": async ({ clients }, site) => {
    const init = {
      method: "PUT",
      headers: { "content-type": "application/json" },
      body: '{"bytes":1}',
    };
    ok((await clients.fetch(`${urlsOf(site)[0]}/v1/admin/quotas?prefix=n`, init)).ok);
  },
  "with a full disk": (_app, { members }) => {
    for (const { disk } of members.values()) disk.capacityBytes = disk.usedBytes() + 4_000;
  },
};

for (const [name, cause] of Object.entries(shortages)) {
  withApplication(
    `a successor ${name} neither fails nor repeats a recorded write`,
    {},
    async (app, pair) => {
      const { result } = await app.add("n");
      await pair.switchOver();
      app.target = pair.west;
      await cause(app, pair.west);
      const db = app.connect();
      await pair.sites.until(() =>
        db.set("n/ballast", "x".repeat(20_000)).then(() => false, () => true)
      );
      app.release(pair.west);
      await pair.sites.clock.sleep(3_000);
      for (const { disk } of pair.west.members.values()) disk.capacityBytes = 2 ** 40;
      deepEqual([await result, await db.get("n")], [1, 1]);
    },
  );
}
