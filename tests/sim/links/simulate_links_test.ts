import { equal, ok } from "node:assert/strict";
import { isLongRun, isSweep, numbersTo, withShare } from "../../support/share.ts";
import { simulateLinks } from "./simulate_links.ts";

const sites = ["east", "west"].map((name, place) => (
  {
    name,
    nodeCount: 3,
    shardCount: 1 + place,
    isPlaced: false,
    aheadMs: 10_000 * place,
    retentionMs: 500,
  }
));
const links = [{ caller: "east", called: "west", direction: "both", prefixes: ["p/"] }] as const;
const plan = { sites, links, upsets: [], durationMs: 4_000, hasQueue: false, hasFieldAdds: false };

// Guarantee: CON-5
Deno.test("two linked clusters weather some seconds of faults", async () => {
  const { fingerprint, counts } = await simulateLinks(1, { plan });
  ok(counts.has("sessions refused") && counts.has("reads in a moving session"));
  if (isSweep) equal((await simulateLinks(1, { plan })).fingerprint, fingerprint);
});

Deno.test(
  "linked clusters come to hold the same",
  { ignore: !isSweep },
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(200))) await simulateLinks(seed);
  }),
);

// Guarantee: REP-3
Deno.test(
  "concurrent increments of a field count or conflict, under faults",
  { ignore: !isLongRun },
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(8))) {
      await simulateLinks(seed, { plan: { upsets: [], durationMs: 4_000, hasFieldAdds: true } });
    }
  }),
);

// Guarantee: REP-2
for (const isPrevious of [false, true]) {
  Deno.test(
    `every write applies, is overwritten or is listed, ${
      isPrevious ? "beside the previous release" : "under faults"
    }`,
    { ignore: !isLongRun },
    withShare(1, async (share) => {
      const small = sites.map((site, place) => (
        { ...site, nodeCount: 1, retentionMs: 15_000, isPrevious: isPrevious && place === 1 }
      ));
      for (const seed of share.of(numbersTo(50))) {
        const { counts } = await simulateLinks(seed, { plan: { ...plan, sites: small } });
        ok((counts.get("keys accounted") ?? 0) > 10);
      }
    }),
  );
}

// Guarantee: REP-4
Deno.test(
  "a job of a linked queue has one effect, also if a cluster whose clock is an hour behind adopts it",
  { ignore: !isLongRun },
  async () => {
    const skewed = sites.map((site, place) => ({ ...site, aheadMs: -3_600_000 * place }));
    const { counts } = await simulateLinks(1, { plan: { ...plan, sites: skewed, hasQueue: true } });
    ok((counts.get("deliveries") ?? 0) > 8);
  },
);
