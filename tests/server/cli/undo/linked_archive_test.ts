import { deepEqual, equal, fail, match, ok } from "node:assert/strict";
import { CliError } from "../../../../server/cli/support/cli_error.ts";
import { CommandContext } from "../../../../server/cli/undo/command_context.ts";
import { planUndo } from "../../../../server/cli/undo/plan.ts";
import { versionOf } from "../../../../server/cli/undo/retained_history.ts";
import type { UndoRequest } from "../../../../server/cli/undo/selection.ts";
import { parseVersionstamp } from "../../../../server/formats/times.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { untilHolds } from "../../../cluster/cluster_life.ts";
import { testSeed } from "../../../support/share.ts";
import { fakeIo } from "../harness.ts";
import { apart, type Site, sync, withSites } from "./linked_sites.ts";

const randomKeyCount = 120;
/** A record stores a value of this size separately. */
const large = "x".repeat(3_000);
const values = [1, 2, 3, large, { a: 1, b: 1 }, { a: 2, b: 1 }, { a: 1, b: 2 }];
const keys = Array.from({ length: randomKeyCount }, (_, at) => `u/${"cdv"[at % 3]}/${at}`);

/** Returns a write to about half of the keys. The few values make equal ones likely. */
function drawMutations(random: SeededRandom): object[] {
  return keys.filter(() => random.below(2) === 0).map((key) => {
    const isCount = key.startsWith("u/c/");
    if (random.below(4) === 0) return { op: "delete", key };
    const op = isCount ? ["set", "add", "max", "min"][random.below(4)] : "set";
    const choices = isCount ? values.slice(0, 3) : values.slice(key.startsWith("u/d/") ? 4 : 2, 6);
    return { op, key, value: choices[random.below(choices.length)] };
  });
}

/** Writes that a mistake with the same result absorbs. */
function alike(max: number): object[] {
  return [
    { op: "set", key: "u/equal", value: large },
    { op: "delete", key: "u/gone" },
    { op: "max", key: "u/max", value: max },
  ];
}

function backedUp(site: Site): Promise<unknown> {
  return untilHolds(async () =>
    match(await site.text("archive status -o json"), /"protected":true/)
  );
}

/** Waits until the writes so far have left the default retention period. */
async function vacuumHistory(site: Site): Promise<void> {
  const last = await site.mark();
  await untilHolds(async () => {
    await site.mark();
    await site.text("vacuum");
    match(await site.text(`get mark --at ${last}`, 1), /version_vacuumed/);
  });
}

function contextAt({ url }: Site): CommandContext {
  return new CommandContext(fakeIo().io, { url, token: "admin".repeat(16), output: "json" });
}

/** Returns all that a plan does. @param cut The archive ends at this version, and the retained history begins. */
async function planAt(site: Site, request: UndoRequest, cut = 0) {
  using context = contextAt(site);
  const { client } = context;
  using plan = await planUndo({
    client: {
      lines: client.lines.bind(client),
      json<Body>(...call: Parameters<typeof client.json>): Promise<Body> {
        const query = new URL(call[0], site.url).searchParams;
        const isOld = !query.has("limit") &&
          (parseVersionstamp(query.get("after") ?? "") ?? cut) < cut;
        if (isOld) return Promise.reject(new CliError("version_vacuumed", "Too old"));
        return client.json<Body>(...call);
      },
    },
    clock: context.clock,
    async openArchive() {
      const archive = await context.openArchive();
      return typeof archive === "string" ? archive : { ...archive, end: cut };
    },
    warn: fail,
    progress() {},
  }, request);
  equal(plan.source, cut === 0 ? "retained" : "archive");
  return {
    keys: plan.ledger.keys(["pending", "unchanged", "expired", "changed", "received"]).toArray(),
    late: plan.ledger.lateKeys().toArray(),
    counts: plan.ledger.counts(),
  };
}

Deno.test("undo and restore decide alike from the archive and from the retained history", () =>
  withSites(["east", "west"], async (sites) => {
    const [east, west] = sites;
    const random = new SeededRandom(testSeed);
    const round = async (tokenAt: (site: Site) => string): Promise<void> => {
      for (let left = 3; left > 0; left--) {
        const site = sites[random.below(2)];
        await site.commit(tokenAt(site), ...drawMutations(random));
      }
    };
    const anyToken = (): string => random.below(3) === 0 ? "app" : "script";
    await east.text("conflicts policy u/d/ merge");
    await east.write({ "u/equal": 1, "u/gone": 1, "u/max": 5, "u/own": 1 });
    await Promise.all([backedUp(east), apart(sites, () => round(() => "app"))]);
    await sync(...sites);
    const [since, beforeArrivals] = await apart(sites, async () => {
      await west.commit("app", ...alike(9), ...drawMutations(random));
      const since = await east.mark();
      await east.commit("script", ...alike(1_000), { op: "delete", key: "u/own" });
      await east.commit("script", ...drawMutations(random));
      await round(anyToken);
      return [since, await east.mark()];
    });
    await sync(...sites);
    await apart(sites, () => round((site) => site === east ? "script" : "app"));
    await sync(...sites);

    const cuts = [beforeArrivals, await east.mark()].map(versionOf);
    await untilHolds(async () => {
      using context = contextAt(east);
      const archive = await context.openArchive();
      ok(typeof archive !== "string" && archive.end >= cuts[1]);
    });
    for (const filters of [{}, { by: "script", site: "east" }, { isRestore: true }]) {
      const request = { range: { start: "u/", end: "u0" }, since, ...filters };
      const retained = await planAt(east, request);
      deepEqual(
        retained.keys.filter(({ key }) => !keys.includes(key)).map(({ key, outcome }) =>
          `${key} ${outcome}`
        ),
        ["u/equal changed", "u/gone changed", "u/max changed", "u/own pending"],
      );
      for (const archived of await Promise.all(cuts.map((cut) => planAt(east, request, cut)))) {
        for (const [at, planned] of retained.keys.entries()) deepEqual(archived.keys[at], planned);
        deepEqual(archived, retained);
      }
    }
  }, (folder) => ({ shards: "2", archive: `file://${folder}/archive` })));

for (const hasArchive of [true, false]) {
  Deno.test(`under a retention rule, undo and restore keep absorbed writes ${hasArchive ? "with" : "without"} an archive`, () =>
    withSites(
      ["east", "west"],
      async (sites) => {
        const [east, west] = sites;
        await east.text("retention set u/ 1h");
        await east.write({ "u/equal": 1, "u/gone": 1, "u/max": 5, "u/own": 1 });
        if (hasArchive) await backedUp(east);
        await sync(...sites);
        const since = await apart(sites, async () => {
          await west.commit("app", ...alike(9));
          const since = await east.mark();
          await east.commit("script", ...alike(1_000), { op: "set", key: "u/own", value: 0 });
          return since;
        });
        await sync(...sites);
        // A link delays vacuum by ten seconds.
        await east.text("link remove west --force");
        await vacuumHistory(east);
        const restore = `restore --prefix u/ --to ${since}`;
        await east.text(`${restore} --into-prefix old/ -y`);
        deepEqual(Object.values(await east.values("old/")), [1, 1, 5, 1]);
        const lines = await east.json(`undo -p u/ --since ${since} -y`, 3);
        const skipped = lines.filter((line) =>
          Object.values(line).includes(hasArchive ? "changed" : "unverified")
        );
        deepEqual(skipped.map(({ key }) => key), ["u/equal", "u/gone", "u/max"]);
        const kept = { "u/equal": large, "u/max": 1_000, "u/own": 1 };
        deepEqual(await east.values(), kept);
        await east.write({ "u/later": 2 });
        match(await east.text(`${restore} --delete-new -y`, 3), /link.*u\/equal, u\/gone, u\/max/);
        deepEqual(await east.values(), kept);
      },
      (folder) => ({
        retention: "1s",
        linkRetention: "1m",
        ...hasArchive && { archive: `file://${folder}/archive` },
      }),
    ));
}
