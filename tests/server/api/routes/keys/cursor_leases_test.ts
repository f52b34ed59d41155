import { deepEqual, equal, ok } from "node:assert/strict";
import { crc32 } from "node:zlib";
import { ShardError } from "../../../../../server/node/mod.ts";
import { versionstampText } from "../../../../../server/formats/times.ts";
import { ByteReader, ByteWriter } from "../../../../../storage/env/mod.ts";
import { placedCluster, unplacedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { servingCount, withFronts } from "../../../../support/server/application.ts";
import { type Harness, harness, problem, put } from "../../../../support/server/harness.ts";
import { loneNode, putAll } from "../../../../support/sharding/indexed_cluster.ts";
import { ServedCluster } from "../../../requests/access/served_cluster.ts";
import { withNode } from "../../../cli/harness.ts";

async function filled(cursorCountMax = 1_024): Promise<Harness> {
  const h = harness({ cursorCountMax });
  for (const key of "abc") await put(h, key, "1");
  return h;
}

async function list(h: Harness, query: string, headers?: Record<string, string>) {
  const response = await h.send("GET", `/v1/kv?limit=1&${query}`, { headers });
  equal(response.status, 200, query);
  return await response.json();
}

for (const frontCount of [0, 2]) {
  // Guarantee: SEC-3
  Deno.test(
    `first pages are never refused, and their pins neither grow nor age, with ${frontCount} workers`,
    withFronts(frontCount, async () => {
      const tokens = [{ name: "root", token: "r" }, { name: "shop", token: "s" }];
      const h = harness({ tokens, cursorCountMax: 4 });
      const headers = { authorization: "Bearer s" };
      for (let round = 0; round < 20; round++) {
        for (const key of "ab") await h.send("PUT", `/v1/kv/${key}`, { body: "1", headers });
        for (let count = 0; count < 6; count++) ok((await list(h, "", headers)).cursor);
        h.clock.advance(10_000);
        ok(h.database.holds.size <= 2 + 4 * servingCount());
        for (const { version } of h.database.holds) ok(h.database.versionNow - version < 82e6);
      }
      await list(h, "", { authorization: "Bearer r" });
      h.clock.advance(59_000);
      ok(h.database.holds.size > 0, "the other tenant's list is pinned");
      h.closing.abort();
      equal(h.database.holds.size, 0);
    }),
  );

  Deno.test(
    `a cursor outlasts a pin that no operator has ended, with ${frontCount} workers`,
    withFronts(frontCount, async () => {
      const h = await filled();
      const { cursor } = await list(h, "");
      for (const hold of [...h.database.holds]) {
        hold.release();
        hold.onEnded?.(false);
      }
      for (const _ of "ab") equal((await list(h, `cursor=${cursor}`)).entries[0].key, "b");
    }),
  );
}

const options = { retentionMs: 2_000 };
const keys = [..."abcdefgh"].map((name) => `s/${name}`);
for (
  const [name, open] of [
    ["one node", () => loneNode(1, options)],
    ["followers of two shards", () => unplacedCluster(options)],
    ["a router", () => placedCluster(options)],
  ] as const
) {
  // Guarantee: CON-3
  Deno.test(`a scan without its own pin outlasts the retention period, on ${name}`, async () => {
    await using served = new ServedCluster(await open(), { cursorCountMax: 1 });
    const { cluster, cluster: { names } } = served;
    await served.grant("shop", { "s/": "read", "top/": "read" });
    const get = async (query: string, node = "a") =>
      (await served.send("shop", { path: `/v1/kv?limit=2&${query}`, node })).body;
    const write = (n: number) =>
      putAll(cluster, [...keys, "top/1", "top/2", "top/3"].map((key) => [key, { n }]));
    await write(0);
    const pages = [];
    for (let query = "prefix=s/"; query !== "cursor=null";) {
      const node: string = names[pages.length % names.length];
      for (const _ of "abc") equal((await get("prefix=top/&order=-n", node)).entries.length, 2);
      pages.push(await get(query, node));
      deepEqual(pages.at(-1).entries.map(({ value }: { value: { n: number } }) => value.n), [0, 0]);
      query = `cursor=${pages.at(-1).cursor}`;
      await cluster.run(30_000);
      await write(pages.length);
    }
    equal(pages.length, 4);
    for (const waitMs of [40_000, 5_000]) {
      await cluster.run(waitMs);
      await write(9);
    }
    for (const node of names) {
      equal((await get(`cursor=${pages[0].cursor}`, node)).code, "cursor_expired");
    }
  });
}

Deno.test("every kind of page continues on any node after its pin has expired", async () => {
  await using served = new ServedCluster(await placedCluster());
  const get = async (query: string, node = "a") =>
    (await served.send("root", { path: `/v1/kv?${query}`, node })).body;
  await putAll(served.cluster, Array.from({ length: 70 }, (_, n) => [`k${n}`, { n }]));
  const expected = new Map<string, unknown>();
  for (const query of ["limit=40", "limit=40&reverse", "limit=40&order=-n", "count_only&paged"]) {
    const next = `${query}&cursor=${(await get(query)).cursor}`;
    const page = await get(next);
    equal(page.cursor, null);
    expected.set(next, page);
  }
  equal((await served.send("root", { method: "DELETE", path: "/v1/kv?prefix=k" })).status, 200);
  await served.cluster.run(65_000);
  for (const node of served.cluster.names) {
    for (const [query, page] of expected) deepEqual(await get(query, node), page);
  }
});

Deno.test(
  "the common lease moves back for an older list, and releasing it ends no list",
  withFronts(0, async () => {
    const h = await filled(1);
    const { versionstamp } = await list(h, "");
    await put(h, "b", "2");
    await list(h, "");
    const { cursor } = await list(h, `at=${versionstamp}`);
    const holds = [...h.database.holds];
    deepEqual(holds.map(({ version }) => versionstampText(version)), [versionstamp, versionstamp]);
    for (const { id } of holds) h.database.releaseHolder(id);
    equal((await list(h, `cursor=${cursor}`)).entries[0].value, "1");
  }),
);

Deno.test(
  "a version that only a prefix retains gets a remaining lease, borrows one, or is read without",
  withFronts(0, async () => {
    const h = await filled(2);
    const rule = { body: '{"retention":"1d"}', headers: { "content-type": "application/json" } };
    await h.send("PUT", "/v1/admin/retention?prefix=long/", rule);
    await put(h, "long/a1", "1");
    const then = await put(h, "long/a2", "1");
    await put(h, "short", "1");
    h.database.watermark = h.database.lastVersion;
    await list(h, "");
    const lender = await list(h, `prefix=long/a&at=${then}`);
    const unpinned = await list(h, `prefix=long/&at=${then}`);
    h.clock.advance(40_000);
    await list(h, `prefix=long/a&at=${then}`);
    for (const { cursor } of [lender, unpinned]) {
      equal((await list(h, `cursor=${cursor}`)).entries[0].key, "long/a2");
    }
    h.clock.advance(40_000);
    deepEqual([...h.database.holds].map(({ range }) => range), [{
      start: "long/a",
      end: "long/b",
    }]);
  }),
);

Deno.test("a first page is served even if no pin can be taken", async () => {
  const h = await filled();
  for (const code of ["overloaded", "version_vacuumed"] as const) {
    h.database.hold = () => {
      throw new ShardError(code, "No pin");
    };
    ok((await list(h, "")).cursor);
  }
});

Deno.test(
  "concurrent requests with one cursor take one lease",
  withFronts(0, async () => {
    const h = await filled();
    const { cursor } = await list(h, "");
    h.clock.advance(61_000);
    await Promise.all([1, 2, 3].map(() => list(h, `cursor=${cursor}`)));
    deepEqual([h.database.holds.size, h.server.cursors.used], [1, 1]);
  }),
);

Deno.test("cursors pass between this release and those that give them an expiry time", async () => {
  const h = await filled();
  const encoding = { alphabet: "base64url", omitPadding: true } as const;
  const bytes = Uint8Array.fromBase64((await list(h, "")).cursor, encoding);
  const expiryOffset = 10;
  ok(new ByteReader(bytes.subarray(expiryOffset)).u64() > Date.UTC(9999, 0));
  const [expiry, checksum] = [new ByteWriter(), new ByteWriter()];
  expiry.u64(Date.UTC(2020, 0));
  bytes.set(expiry.view(), expiryOffset);
  checksum.u32(crc32(bytes.subarray(0, -4)));
  bytes.set(checksum.view(), bytes.length - 4);
  h.clock.advance(61_000);
  equal((await list(h, `cursor=${bytes.toBase64(encoding)}`)).entries[0].key, "b");
});

Deno.test("a cursor of an unrelated cluster is refused", () =>
  withNode((_run, first) =>
    withNode(async (_run, second) => {
      for (const key of "ab") {
        await (await fetch(`${first.url}/v1/kv/${key}`, { method: "PUT", body: "1" })).text();
      }
      const { cursor } = await (await fetch(`${first.url}/v1/kv?limit=1`)).json();
      await problem(await fetch(`${second.url}/v1/kv?cursor=${cursor}`), 410, "cursor_expired");
    })
  ));

Deno.test(
  "CursorLeases keeps its limit while holds take time",
  // No fronts: the test delays holds in the database, and a data thread gives them at once.
  withFronts(0, async () => {
    const h = harness({ cursorCountMax: 2 });
    for (const key of ["a1", "a2", "b1", "b2", "c1", "c2"]) {
      await h.send("PUT", `/v1/kv/${key}`, { body: "1" });
    }
    const hold = h.database.hold.bind(h.database);
    const all = Promise.withResolvers<void>();
    let askedCount = 0;
    Object.assign(h.database, {
      async hold(...asked: Parameters<typeof hold>) {
        if (++askedCount === 3) all.resolve();
        await all.promise;
        return hold(...asked);
      },
    });
    const lists = await Promise.all(
      [..."abc"].map((prefix) => h.send("GET", `/v1/kv?limit=1&prefix=${prefix}`)),
    );
    deepEqual(lists.map(({ status }) => status), [200, 200, 200]);
    equal(h.database.holders().filter(({ kind }) => kind === "cursor").length, 2);
  }),
);

Deno.test("Lists inside partition keys that nobody ends cannot use up the leases", () =>
  withNode(async (_run, { url }) => {
    const prefixes = [..."abcdefgh"].map((tag) => encodeURIComponent(`{${tag}}`));
    const get = async (query: string) => await (await fetch(`${url}/v1/kv?${query}`)).json();
    const cursors = [];
    for (const prefix of prefixes) {
      for (const end of "12") {
        await (await fetch(`${url}/v1/kv/${prefix}${end}`, { method: "PUT", body: "1" })).text();
      }
      const { cursor, code } = await get(`prefix=${prefix}&limit=1`);
      equal(code, undefined);
      cursors.push(cursor);
    }
    for (const cursor of cursors) equal((await get(`cursor=${cursor}`)).entries.length, 1);
  }, { shards: 4, cursorsMax: 2 }));
