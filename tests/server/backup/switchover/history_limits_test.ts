import { deepEqual, equal, ok } from "node:assert/strict";
import { listPast, pieceName } from "../../../../storage/mod.ts";
import { archiveUrl, type Site, Sites } from "../../../sim/switchover/sites.ts";
import { createIndex, putJson } from "../../../support/sharding/entry_building.ts";
import { numbersTo, withShare } from "../../../support/share.ts";
import { checkIndexes, commit, eventsOf, openPair, run, switchOver } from "./continuity_fixture.ts";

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
    west.members.get("west0")?.node.shardProgress().reduce(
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
            for (const piece of (await listPast(sites.store, `${timeline}/`)).pieces) {
              if (piece.to < backup) await sites.store.delete(pieceName(piece));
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
