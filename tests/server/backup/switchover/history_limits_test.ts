import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { encodeHead } from "../../../../sharding/shard/model/value.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";
import { listSegments, segmentName } from "../../../../storage/mod.ts";
import { archiveUrl, type Site, Sites } from "../../../sim/switchover/sites.ts";
import { createIndex, putJson, putText } from "../../../support/sharding/entry_building.ts";
import { numbersTo, withShare } from "../../../support/share.ts";
import { setLinks } from "../linked_history.ts";
import { checkIndexes, commit, eventsOf, openPair, run, switchOver } from "./continuity_fixture.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

/** Moves a few unique values between keys, by updates, deletions, expiries and drops. */
async function churn({ random }: Sites, site: Site): Promise<void> {
  for (let count = 0; count < 20; count++) {
    const key = `u/${random.below(2)}/${random.below(5)}`;
    const kind = random.below(20);
    const document = { mail: random.below(8), tags: [random.below(2), random.below(3)] };
    if (kind === 0) {
      await run(site, { kind: "declare", declaration: { action: "drop", prefix: "u/0/" } });
    } else if (kind < 5) await run(site, { kind: "delete", key });
    else await run(site, putJson(key, document, kind < 8 ? 1 + random.below(2e6) : undefined));
  }
}

/** Cuts the power of a standby once it has applied a few more entries, which often leaves a step incomplete. */
async function interrupt({ clock, random }: Sites, west: Site): Promise<void> {
  const entryCount = (): number =>
    shardProgress(west.members.get("west0")?.node)?.reduce(
      (sum, { appliedIndex }) => sum + appliedIndex,
      0,
    ) ?? 0;
  const last = entryCount() + 1 + random.below(6);
  for (let count = 0; count < 3_000 && entryCount() < last; count++) await clock.sleep(0.5);
  west.kill("west0");
}

/** Takes a backup, and returns its version. */
async function backUp(east: Site, kind: "full" | "incremental"): Promise<number> {
  await east.insist(({ archives }, options) => archives.archived(archiveUrl, options));
  return (await east.call(({ archives }) => archives.run(archiveUrl, kind), 60_000) as {
    to: number;
  }).to;
}

for (const hasGap of [false, true]) {
  // Guarantee: BAK-10
  Deno.test(
    hasGap
      ? "a standby that crosses a gap in interrupted steps keeps its indexes, and resets only older watches"
      : "a standby that repeats a step keeps its history, even if a backup is the shorter route",
    withShare({ few: 1, sweep: 10 }, async (share) => {
      for (const seed of share.of(numbersTo(40))) {
        const sites = new Sites(seed);
        await sites.run(async () => {
          const { east, west, start } = await openPair(sites, { west: { shardCount: 3 } });
          await commit(east, createIndex("u/", "mail", true));
          await commit(east, createIndex("u/", "tags"));
          await churn(sites, east);
          await checkIndexes(sites, west, ["mail", "tags"]);
          // A change of the catalog divides the step into several imports.
          await commit(east, createIndex("u/", "mail,tags"));
          await churn(sites, east);
          await interrupt(sites, west);
          await churn(sites, east);
          await sites.clock.sleep(2_000);
          await churn(sites, east);
          const backup = await backUp(east, hasGap ? "full" : "incremental");
          await churn(sites, east);
          await sites.clock.sleep(3_000);
          if (hasGap) {
            const { timeline } = await east.insist((node) => Promise.resolve(node.clusterRole));
            for (const segment of (await listSegments(sites.store, `${timeline}/`)).segments) {
              if (segment.to < backup) await sites.store.delete(segmentName(segment));
            }
          }
          await west.start("west0");
          await interrupt(sites, west);
          await west.start("west0");
          const end = await commit(east, putJson("end", 1));
          const from = hasGap ? backup : start;
          const expected = await eventsOf(east, from, end);
          ok(expected.length > 1);
          const contents = await east.contents();
          await switchOver(sites, east, west);
          deepEqual(await west.contents(), contents);
          deepEqual(await eventsOf(west, from, end), expected);
          if (hasGap) deepEqual(await eventsOf(west, from - 1, end), ["vacuumed"]);
          await checkIndexes(sites, west, ["mail", "mail,tags", "tags"]);
          const taken = new Set(contents.values().map((text) => JSON.parse(text).mail));
          for (let mail = 0; mail < 8; mail++) {
            const { outcome } = await run(west, putJson("u/new", { mail }));
            equal(outcome, taken.has(mail) ? "not_unique" : "committed");
          }
        });
      }
    }),
  );
}

Deno.test("a watch whose events the old primary had only queued resumes without a gap", async () => {
  const sites = new Sites(1);
  await sites.run(async () => {
    const { east, west, start } = await openPair(sites);
    const [{ node: { database } }] = east.members.values();
    const stalled = await database.watch({
      range: {},
      from: start,
      withPrevious: false,
      owner: "test",
    });
    await churn(sites, east);
    const end = await commit(east, putJson("end", 1));
    const expected = await eventsOf(east, start, end);
    await switchOver(sites, east, west);
    await rejects(stalled.next(), { code: "read_only" });
    deepEqual(await eventsOf(west, stalled.version, end), expected);
  });
});

Deno.test("a successor has the events of linked keys, with conflicts, and of keys with a retention rule", async () => {
  const sites = new Sites(1);
  await sites.run(async () => {
    const { east, west, start } = await openPair(sites, { west: { shardCount: 2 } });
    await commit(east, {
      kind: "retention",
      prefix: "u/",
      rule: { kind: "duration", retentionMicros: 3.6e9 },
    });
    await churn(sites, east);
    const settingsVersion = await commit(east, setLinks());
    await commit(east, putText("l/0", "near"));
    const out = new ByteWriter();
    encodeHead(out, { contentType: "text/plain" });
    out.latin1("far");
    const write = { identity: 9, version: 1, isAmount: false, kind: "value", rank: 1 } as const;
    const fresh = [{ ...write, envelope: out.copy() }];
    const offer = { known: [], fresh, seen: new Map([[9, 1]]), isTold: false };
    await commit(east, {
      kind: "link",
      settingsVersion,
      states: [],
      changes: [["l/0", offer], ["l/1", offer]],
    });
    for (const [from, to] of [[east, west], [west, east]]) {
      await commit(from, putText("l/0", from.name));
      const end = await commit(from, { kind: "delete", key: "l/0" });
      const expected = await eventsOf(from, start, end);
      ok(expected.some((text) => text.includes("conflict l/0")));
      await switchOver(sites, from, to);
      deepEqual(await eventsOf(to, start, end), expected);
    }
  });
});
