import { deepEqual, equal, fail, rejects } from "node:assert/strict";
import { readLastSnapshot } from "../../../../server/backup/policy/archived_policy.ts";
import type { SwitchoverPeer } from "../../../../server/backup/switchover/switchover_steps.ts";
import { listConfigurations, putMetadata, putStandbyPosition } from "../../../../storage/mod.ts";
import type { Site } from "../../../sim/switchover/sites.ts";
import { type Pair, scenario, write } from "./pair.ts";

const ofStandby = { code: "older_version", message: /all nodes of the standby.*upgrade finalize/ };
const ofPrimary = { code: "older_version", message: /all nodes of the primary.*upgrade finalize/ };

function statusOf({ sites }: Pair, { peer }: Site): ReturnType<SwitchoverPeer["status"]> {
  return peer.status({ deadlineMs: sites.clock.monotonicMs() + 5_000 });
}

async function assertUntouched(pair: Pair): Promise<void> {
  const [from, to] = [await statusOf(pair, pair.east), await statusOf(pair, pair.west)];
  deepEqual([from.switchover, to.standby?.state, to.lastId], [null, "following", 0]);
  equal(await write(pair.east), "committed");
}

/** Registers a standby of the followed timeline, by default the real one. */
async function register(
  pair: Pair,
  given: { readonly protocol: number | null; readonly clusterId?: string; readonly ageMs?: number },
): Promise<void> {
  const { clock, store } = pair.sites;
  const { clusterId, standby } = await statusOf(pair, pair.west);
  const { ageMs = 0, ...details } = given;
  await putStandbyPosition(store, {
    ...{ clusterId, timeline: standby?.timeline ?? fail(), position: 1, isHeld: false },
    publishedAt: clock.wallMicros() - 1_000 * ageMs,
    ...details,
  });
}

async function unregisterAll({ sites: { store } }: Pair): Promise<void> {
  for (const { name } of await store.list("standby/")) await store.delete(name);
}

scenario("the procedure sends no step if either cluster is below protocol 19", {}, async (pair) => {
  const reporting = ({ peer }: Site, protocol: number): SwitchoverPeer => ({
    ...peer,
    protocol: () => Promise.resolve(protocol),
  });
  const silent = (site: Site, protocol: number): SwitchoverPeer => ({
    ...reporting(site, protocol),
    run: () => fail("A step was sent"),
  });
  const { east, west } = pair;
  await rejects(pair.switchOver(silent(east, 18), silent(west, 20)), ofPrimary);
  await rejects(pair.switchOver(silent(east, 20), silent(west, 18)), ofStandby);
  const unconfirmed: SwitchoverPeer = {
    ...silent(west, 19),
    status: async (options) => ({ ...await west.peer.status(options), keepsHistory: false }),
  };
  await rejects(pair.switchOver(silent(east, 20), unconfirmed), ofStandby);
  await assertUntouched(pair);
  equal((await pair.switchOver(reporting(east, 19), reporting(west, 19))).hasRejoined, true);
});

for (const protocol of [null, 18]) {
  scenario(`a primary refuses a standby that registers protocol ${protocol}`, {}, async (pair) => {
    await register(pair, { protocol });
    await rejects(pair.procedure().plan(pair.west.peer, "http://west"), ofStandby);

    // With a current standby beside it, only the step that names the successor can tell.
    await register(pair, { protocol: 19, clusterId: "other" });
    await rejects(pair.send(pair.east, await pair.stopBefore("fence")), ofStandby);
    await assertUntouched(pair);

    await register(pair, { protocol: 19 });
    await register(pair, { protocol, clusterId: "other" });
    await pair.switchOver();
  });
}

scenario("a stale registration prevents no switchover", {}, async (pair) => {
  await unregisterAll(pair);
  await register(pair, { protocol: 18, ageMs: 600_000 });
  await pair.switchOver();
  equal(await write(pair.west), "committed");
});

for (const release of ["0.4.0", "0.5.0"]) {
  scenario(`a standby refuses a primary that archives as release ${release}`, {}, async (pair) => {
    const { sites: { store }, west } = pair;
    const { clusterId, standby } = await statusOf(pair, west);
    const timeline = standby?.timeline ?? fail();
    const { name } = (await listConfigurations(store, `${timeline}/`)).at(-1) ?? fail();
    const current = await readLastSnapshot(store, timeline) ?? fail();
    const replace = async (snapshot: object): Promise<void> => {
      await store.delete(name);
      await putMetadata(store, name, snapshot);
    };
    const policy = current.backupPolicy ?? fail();
    const archives = policy.archives.map(({ target, timeline }) => ({ target, timeline }));
    await replace({
      ...current,
      backupPolicy: release === "0.4.0" ? undefined : { ...policy, archives },
    });
    for (const step of ["probe", "prepare"] as const) {
      await rejects(pair.send(west, { step, clusterId }), ofPrimary);
    }
    await assertUntouched(pair);
    await replace(current);
    await pair.switchOver();
  });
}
