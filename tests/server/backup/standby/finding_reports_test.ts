import { deepEqual, match, ok } from "node:assert/strict";
import { ArchiveError } from "../../../../storage/mod.ts";
import { archiveUrl, type Site } from "../../../sim/switchover/sites.ts";
import { type Pair, scenario, write } from "../switchover/pair.ts";

/** Damages a log segment before the standby can read it, and returns a function that repairs it. */
async function damageUnreplayed(
  { east, west, sites: { clock, store } }: Pair,
  { how, isCovered }: { readonly how: "corrupt" | "delete"; readonly isCovered: boolean },
): Promise<() => Promise<void>> {
  west.archiveFault = "failing";
  for (const _ of [1, 2, 3]) {
    await write(east);
    await clock.sleep(2_000);
  }
  const { name } = (await store.list("")).filter(({ name }) => name.includes("/log/")).slice(-2)[0];
  if (isCovered) await [...east.members.values()][0].node.archives.run(archiveUrl, "full");
  // The primary then has no reason to read or list the archive for an hour.
  await clock.sleep(130_000);
  const bytes = await store.get(name);
  ok(bytes !== undefined);
  await (how === "delete" ? store.delete(name) : store.put(name, bytes.map((byte) => byte ^ 1)));
  await clock.sleep(20_000);
  deepEqual(failures(east), "");
  west.archiveFault = undefined;
  return () => store.put(name, bytes);
}

function failures(site: Site): string {
  return [...site.members.values()].flatMap(({ node }) => node.jobs.troubles)
    .map(({ job, reason }) => `${job}: ${reason}`).join("\n");
}

/** Lets a standby write only what the Follower policy allows, or with `isReader` not even its findings. */
function restrict(site: Site, isReader: boolean): void {
  site.beforeArchiveCall = (method, name) => {
    const isAllowed = /^(standby|promoted|check)\/(?!.*survey|damaged)/.test(name) ||
      (!isReader && name.startsWith("standby/"));
    return method !== "put" || isAllowed
      ? Promise.resolve()
      : Promise.reject(new ArchiveError("store_refused", "Access denied"));
  };
}

for (const how of ["corrupt", "delete"] as const) {
  for (const isCovered of [false, true]) {
    const effect = isCovered ? "goes around" : "stalls at";
    const what = how === "delete" ? "missing" : "corrupt";
    scenario(
      `the primary reports a ${what} segment that its standby ${effect}`,
      {},
      async (pair) => {
        const { east, west, sites } = pair;
        restrict(west, false);
        const repair = await damageUnreplayed(pair, { how, isCovered });
        await sites.until(() => /^recovery_window: /.test(failures(east)), 45_000);
        await repair();
        await sites.until(() => failures(east) + failures(west) === "", 180_000);
      },
    );
  }
}

scenario("a standby that cannot report damage says so, until it can", {}, async (pair) => {
  const { east, west, sites } = pair;
  restrict(west, true);
  await damageUnreplayed(pair, { how: "corrupt", isCovered: true });
  await sites.until(() => failures(west).includes("could not be told"), 180_000);
  match(failures(west), /standby_registration: the primary could not be told.*Access denied/);
  deepEqual(failures(east), "");
  restrict(west, false);
  await sites.until(() => failures(east) !== "" && failures(west) === "", 30_000);
});
