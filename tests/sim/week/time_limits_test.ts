import { deepEqual, equal, rejects } from "node:assert/strict";
import { host } from "../../../client/core/host.ts";
import type { Client } from "../../../client/mod.ts";
import { isSweep } from "../../support/share.ts";
import { SiteClients, urlsOf } from "../switchover/site_clients.ts";
import { type Site, Sites } from "../switchover/sites.ts";

interface Setup {
  readonly db: Client;
  readonly site: Site;
  readonly clients: SiteClients;
  /** Waits while other keys are written, which advances the retention horizon. */
  wait(minutes: number): Promise<void>;
}

function withNode(test: (setup: Setup) => Promise<void>): Promise<void> {
  const sites = new Sites(1);
  const clients = new SiteClients(sites);
  return sites.run(() =>
    clients.enter(async () => {
      const site = await sites.open("east", { isArchiving: false, segmentSizeBytes: 1_048_576 });
      const db = clients.connect(urlsOf(site));
      const wait = async (minutes: number) => {
        for (let count = 0; count < minutes; count++) {
          await sites.clock.sleep(60_000).then(() => db.add("other"));
        }
      };
      await test({ db, site, clients, wait });
      await db.close();
    })
  );
}

const range = { prefix: "a/" };

Deno.test("a quiet watch says when it has started, and offers a cursor that stays valid", () =>
  withNode(async ({ db, wait }) => {
    const ready = Promise.withResolvers<string>();
    let cursor = "";
    const watch = db.watch(range, { onReady: ready.resolve, onProgress: (next) => cursor = next });
    const first = watch[Symbol.asyncIterator]().next();
    const start = await ready.promise;
    await wait(13);
    await db.set("a/1", 1);
    equal((await first).value.key, "a/1");
    const resume = (from: string) => db.watch(range, { from })[Symbol.asyncIterator]().next();
    equal((await resume(cursor)).value.key, "a/1");
    await rejects(resume(start), { code: "gone", message: /initial: true/ });
  }));

Deno.test("progress does not move a cursor back to the start of its commit", () =>
  withNode(async ({ db }) => {
    let cursor = await db.set("other", 1);
    await db.atomic().set("a/1", 1).set("a/2", 2).commit();
    for (const key of ["a/1", "a/2"]) {
      const offered: string[] = [];
      for await (
        const change of db.watch(range, {
          from: cursor,
          onProgress: (one) => offered.push(one),
        })
      ) {
        deepEqual([change.key, offered], [key, [cursor]]);
        cursor = change.cursor;
        break;
      }
    }
  }));

Deno.test("iterators outlast a consumer that pauses beyond the retention period, and a restart", () =>
  withNode(async ({ db, site, wait }) => {
    await Promise.all(Array.from({ length: 1_100 }, (_, at) => db.set(`a/${at}`, at)));
    await Promise.all(Array.from({ length: 150 }, () => db.add("counter")));
    const from = await db.set("other", 1);
    await db.set("watched", 1);
    const resumed = Promise.withResolvers<void>();
    const countOf = async (items: AsyncIterable<unknown>, limit = Infinity) => {
      let count = 0;
      for await (const _ of items) {
        await resumed.promise;
        if (++count === limit) break;
      }
      return count;
    };
    const counts = Promise.all([
      countOf(db.list(range)),
      countOf(db.children("a/")),
      countOf(db.history("counter")),
      countOf(db.watch({ key: "watched" }, { from }), 3),
    ]);
    await wait(1);
    await db.deleteAll(range);
    await db.set("watched", 2);
    await site.restart(1_000);
    await db.set("watched", 3);
    await wait(13);
    resumed.resolve();
    deepEqual(await counts, [1_100, 1_100, 150, 3]);
  }));

Deno.test("a list that exceeds the client's buffer keeps its snapshot while the consumer pauses", {
  ignore: !isSweep,
}, () =>
  withNode(async ({ db, wait }) => {
    // JSON takes six bytes for each of these characters.
    const value = "\x01".repeat(3_000);
    await Promise.all(Array.from({ length: 1_300 }, (_, at) => db.set(`a/${at}`, value)));
    let count = 0;
    for await (const _ of db.list(range)) {
      if (count++ === 0) await db.deleteAll(range).then(() => wait(13));
    }
    equal(count, 1_300);
  }));

Deno.test("a refused write is retried until its timeout, and one in doubt only while it is remembered", () =>
  withNode(async ({ site, clients }) => {
    const refusal = { status: 503, code: "no_leader", retryable: true };
    const endMs = host.monotonicMs() + 360_000;
    const db = clients.connect(urlsOf(site), {
      timeout: "30m",
      routing: false,
      fetch: (url, init) =>
        host.monotonicMs() < endMs
          ? Promise.resolve(Response.json({ results: [refusal] }))
          : clients.fetch(url, init),
    });
    equal(await db.add("counter"), 1);
    // The machine is suspended after the first attempt, which only its wall clock shows.
    const { wallMs } = host;
    using _ = { [Symbol.dispose]: () => void (host.wallMs = wallMs) };
    let attemptCount = 0;
    clients.losesResponse = () => {
      host.wallMs = () => wallMs() + 3_600_000;
      return ++attemptCount === 1;
    };
    await rejects(db.add("counter"), { code: "unknown", message: /five minutes/ });
    equal(attemptCount, 1);
  }));
