/**
 * A rolling upgrade with any number of members and standbys of an older release, pinned members, archives and
 * failures. Before each step, an operator tries to finalize it.
 *
 * It must never be finalized, or be reported as ready, while a member runs an older release, whether that member is up
 * or down. An older standby blocks it too, unless no member is pinned. After the last step, finalizing must succeed.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { protocolVersionMax, protocolVersionMin } from "../../../consensus/mod.ts";
import { ShardError } from "../../../server/node/mod.ts";
import { putStandbyPosition } from "../../../storage/mod.ts";
import { TestStore } from "../../server/backup/archive_fixture.ts";
import { mendCluster } from "../cluster/cluster_nemesis.ts";
import { cut } from "../cluster/faults/fault.ts";
import { PlainCluster } from "../cluster/plain_cluster.ts";
import type { SimMember } from "../cluster/sim_member.ts";
import { usesNewestProtocol } from "../cluster/cluster_version.ts";
import { drawSome } from "../configuration/configuration.ts";
import { SimClock } from "../time/sim_clock.ts";
import { SortedStore } from "../week/sorted_store.ts";
import type { Draws } from "./draws.ts";

export async function simulateUpgrade(draws: Draws): Promise<void> {
  const roles = ["data", "data", draws.one("data", "witness")] as const;
  const joining = draws.one([], ["learner"], ["router"]);
  const names = [...roles, ...joining].map((_, at) => `n${at + 1}`);
  const older = new Set(
    draws.some("older members", drawSome(draws.random, names, names.length - 1)),
  );
  const pinned = draws.some("pinned members", names);
  const releaseOf = (name: string) => ({
    protocolVersion: older.has(name) || pinned.includes(name)
      ? protocolVersionMin
      : protocolVersionMax,
    isPinned: !older.has(name),
  });
  // A member that joins cannot hold back a cluster that was founded at the new version, so a founder begins pinned.
  const firstHolder = names.findIndex((name) =>
    releaseOf(name).protocolVersion === protocolVersionMin
  );
  const startsPinned = (name: string) => firstHolder >= roles.length && name === names[0];
  const archives = draws.list("archives", (at) => ({
    target: `s3://backup${at}`,
    store: new TestStore(new SortedStore()),
    everyMs: 1_000,
    backlogBytesMax: 2 ** 30,
    flags: {},
  }));
  using cluster = new PlainCluster(draws.seed, {
    ...{ roles, joining, shardCount: 1, isHeadless: true, options: {} },
    overridesOf: (name, role) => ({
      ...releaseOf(name),
      ...startsPinned(name) && { protocolVersion: protocolVersionMin },
      archives: role === "data" ? archives : [],
    }),
  });
  const { scheduler, members } = cluster;
  cluster.network.remembersProtocols = true;
  const restartAll = async (): Promise<void> => {
    mendCluster(cluster);
    do await scheduler.run(1_000); while (members.some(({ node }) => node === undefined));
  };
  const [leader] = await cluster.settle();
  const states = leader.node?.archives.states() ?? [];
  ok(states.length === archives.length, "An archive has not begun");
  for (const member of members.filter(({ name }) => startsPinned(name))) {
    member.kill();
    Object.assign(member.world, releaseOf(member.name));
    await restartAll();
  }
  const standbys = archives.flatMap(({ store, target }, archive) =>
    draws.list("standbys of an archive", (at) => ({
      store,
      clusterId: `s${archive}${at}`,
      timeline: `${states.find((state) => state.target === target)?.past}`,
    }))
  );
  for (const { clusterId } of draws.some("older standbys", drawSome(draws.random, standbys, 2))) {
    older.add(clusterId);
  }
  const register = async (): Promise<void> => {
    const now = new SimClock(scheduler).wallMicros();
    for (const { store, ...standby } of standbys) {
      const protocol = older.has(standby.clusterId) ? protocolVersionMin : protocolVersionMax;
      await putStandbyPosition(store, {
        ...standby,
        protocol,
        publishedAt: now,
        position: now,
        isHeld: false,
      });
    }
  };

  for (const next of drawSome(draws.random, [...older], older.size)) {
    await register();
    const olderMembers = members.filter(({ name }) => older.has(name));
    // Once every member runs the new release without a pin, the upgrade is over.
    if (olderMembers.length + pinned.length === 0) break;
    const upgraded = members.filter(({ name }) => !older.has(name));
    const coordinator = draws.one(...upgraded);
    await expectBlocked(coordinator, older);
    const others = upgraded.filter((member) => member !== coordinator);
    const failed = draws.one(true, false)
      ? olderMembers
      : draws.some("failed members", [...olderMembers, ...others]);
    for (const member of failed) {
      draws.one(
        () => member.kill(),
        () => member.kill(),
        () => member.pause(),
        () => cut(cluster, [member]),
      )();
    }
    for (const { store } of draws.some("unreachable archives", archives)) store.isAway = true;
    await scheduler.run(draws.one(10, 3_000));
    const isRefused = await expectBlocked(coordinator, older);
    const isHidden = olderMembers.length > 0 && olderMembers.every(({ isUp }) => !isUp);
    draws.reach(
      "only stopped members block, without a pin",
      isRefused && isHidden && pinned.length === 0,
    );
    draws.reach("only standbys block", isRefused && olderMembers.length === 0);
    older.delete(next);
    for (const member of members.filter(({ name }) => name === next)) {
      member.kill();
      Object.assign(member.world, releaseOf(next));
    }
    for (const { store } of archives) store.isAway = false;
    await restartAll();
  }

  older.clear();
  await register();
  const endMs = scheduler.nowMs + 60_000;
  while (!(await finalize(draws.one(...members)))?.isDone || !usesNewestProtocol(members)) {
    ok(scheduler.nowMs < endMs, "The upgrade cannot be finalized");
    await scheduler.run(500);
  }
}

/** Returns false if the member cannot tell, because it has no leader. */
async function expectBlocked(member: SimMember, older: ReadonlySet<string>): Promise<boolean> {
  const { node, world: { scheduler } } = member;
  ok(node !== undefined);
  const status = await scheduler.until(
    node.upgrade.status(member.deadline(2_000)).catch(ignoreUnavailable),
  );
  const { state = "blocked" } = status ?? {};
  ok(state === "blocked", `The upgrade is ${state}, although ${[...older]} run an older release`);
  const outcome = await finalize(member);
  ok(!outcome?.isDone, `Finalized, although ${[...older]} run an older release`);
  ok(node.peers.ownProtocol === member.protocolVersion, `${member.name} ignores its pin`);
  return outcome !== undefined;
}

function finalize(member: SimMember): Promise<{ readonly isDone: boolean } | undefined> {
  ok(member.node !== undefined);
  return member.world.scheduler.until(
    member.node.upgrade.finalize(member.deadline(1_000)).catch(ignoreUnavailable),
  );
}

function ignoreUnavailable(error: unknown): undefined {
  if (!(error instanceof ShardError)) throw error;
}
