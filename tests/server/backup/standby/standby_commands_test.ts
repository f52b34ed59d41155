import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { neverArchived } from "../../../../server/backup/restore/archived_configuration.ts";
import {
  exactTime,
  stillWritingWarning,
} from "../../../../server/backup/standby/promotion_check.ts";
import type { PromotionOutcome } from "../../../../server/backup/standby/standby_commands.ts";
import { endWarningsOf } from "../../../../sharding/cluster/state/standby_state.ts";
import { foundersOf, SimMember, simWorld } from "../../../sharding/cluster/sim_members.ts";
import { TestArchive } from "../../../storage/archive/archive_fixture.ts";
import { fewOf, isLongRun } from "../../../support/share.ts";
import { follows, has, standbyOf, url } from "../pair_archive.ts";
import { faultPatterns, faults, StandbyRig } from "../standby_rig.ts";

const slow = { ignore: !isLongRun };
/** The archive begins 400 s ago. */
const delayMs = 380_000;

function refusal(outcome: PromotionOutcome): string {
  return outcome.isDone ? "done" : `${outcome.code}: ${outcome.reason}`;
}

function lostIn({ notRestored = [] }: { readonly notRestored?: readonly string[] }): string {
  return notRestored.filter((line) => line.includes("left behind")).join("\n");
}

// Guarantee: BAK-7
Deno.test("a promotion is refused over a fault of the archive, and a forced one names the loss", async () => {
  for (const fault of fewOf(2, faults)) {
    const rig = await StandbyRig.open();
    rig.fault = () => fault;
    const before = await rig.archiveTwo();
    const reached = fault === "new timeline" ? rig.pairs.position : before;
    const reason = refusal(await rig.request());
    match(reason, /^(writes_left_behind|archive_unreadable): .*--force/);
    match(reason, faultPatterns[fault]);
    ok(reason.includes(`after ${exactTime(reached)}`), reason);
    const isListed = fault !== "unreachable" && fault !== "unmounted";
    equal(reason.includes(`up to ${exactTime(rig.pairs.position)} are`), isListed, reason);
    await rejects(rig.first.put("x", "1"), { code: "standby" });
    const view = await rig.promote({ force: true });
    match(lostIn(view), faultPatterns[fault]);
    equal(view.position, reached);
    await has(rig.first, rig.pairs, reached);
    await rig.first.put("x", "1");
  }
});

Deno.test("a dry run changes nothing, and a full backup behind a gap makes the promotion safe", async () => {
  const rig = await StandbyRig.open();
  const { pairs, first } = rig;
  const plan = async () => {
    const found = await first.scheduler.until(standbyOf(first).planPromotion(first.soon));
    ok("reaches" in found);
    return [found.reaches, found.archiveEnd, found.refusal?.code];
  };
  rig.fault = () => "missing";
  const before = await rig.archiveTwo();
  deepEqual(await plan(), [before, pairs.position, "writes_left_behind"]);
  // No segment follows it.
  pairs.commit(3);
  await pairs.backup();
  deepEqual(await plan(), [pairs.position, pairs.position, undefined]);
  await rejects(first.put("x", "1"), { code: "standby" });
  const view = await rig.promote();
  deepEqual(
    [view.position, lostIn(view), view.notRestored?.at(-1)],
    [pairs.position, "", neverArchived],
  );
  await has(first, pairs, pairs.position);
});

Deno.test("a delayed standby is promoted only to a stated target, which cannot lie behind it", async () => {
  const rig = await StandbyRig.open(["a"], { delayMs });
  const { pairs } = rig;
  await pairs.log(100);
  match(refusal(await rig.request()), /^writes_left_behind: .*delayed.*--to latest/);
  const to = (micros: number, force = false) => rig.request({ to: { micros }, force });
  match(refusal(await to(rig.position - 1, true)), /^target_passed/);
  match(refusal(await to(pairs.position + 1)), /^not_covered/);
  const micros = pairs.position - 3_000_000;
  const view = await rig.promote({ to: { micros, isTime: true } });
  equal(view.position, micros);
  match(lostIn(view), /later than the target/);
  await has(rig.first, pairs, micros);
  match(refusal(await to(micros + 1)), /^no_standby/);
});

Deno.test(
  "a delayed standby needs no force to leave only empty segments behind",
  slow,
  async () => {
    const rig = await StandbyRig.open(["a"], { delayMs });
    const { pairs } = rig;
    await pairs.archive.log(pairs.position, pairs.position += 60_000_000, []);
    equal(lostIn(await rig.promote()), "");
  },
);

Deno.test("a pause outlasts restarts and changes of the worker", slow, async () => {
  const rig = await StandbyRig.open(["a", "b", "c"]);
  await rig.pause();
  const { position } = rig;
  await rig.pairs.log(3);
  for (const at of [0, 1, 2]) {
    await rig.restart(at);
    await rig.run(3_000);
  }
  const view = await rig.view();
  deepEqual([view?.position, view?.isPaused], [position, true]);
  match(refusal(await rig.request()), /^writes_left_behind: .*paused/);
  await rig.resume();
  await follows(rig.first, rig.pairs);
  equal((await rig.view())?.isPaused, false);
});

Deno.test(
  "a longer delay at a restart holds the mistake back on all nodes, and a shorter one does not release it",
  slow,
  async () => {
    const rig = await StandbyRig.open(["a", "b", "c"], { delayMs });
    await rig.restart(2, { delayMs: 3_600_000 });
    await rig.run(3_000);
    const { position } = rig;
    await rig.pairs.log(5);
    await rig.restart(2);
    await rig.run(70_000);
    const view = await rig.view();
    deepEqual([view?.position, view?.delayMs], [position, 3_600_000]);
    await rig.resume(0);
    await follows(rig.first, rig.pairs);
  },
);

Deno.test("a longer delay binds the restarted worker before it has replayed anything", async () => {
  const rig = await StandbyRig.open();
  const { position } = rig;
  await rig.pairs.log(5);
  await rig.restart(0, { delayMs: 3_600_000 });
  await rig.run(3_000);
  equal(rig.position, position);
});

Deno.test(
  "a promotion that an earlier release has requested without a decision reports its loss",
  slow,
  async () => {
    const rig = await StandbyRig.open(["a", "b"]);
    rig.fault = () => "corrupt";
    await rig.archiveTwo();
    const command = { kind: "standby", change: { step: "promote" } } as const;
    const outcome = await rig.world.scheduler.until(
      standbyOf(rig.first).node.propose(command, rig.first.soon),
    );
    match(lostIn(await rig.ended(outcome)), faultPatterns.corrupt);
  },
);

Deno.test(
  "a promotion beside a primary that keeps writing is refused, and a forced one ends with a warning",
  slow,
  async () => {
    const rig = await StandbyRig.open();
    const { pairs } = rig;
    const list = pairs.store.list.bind(pairs.store);
    pairs.store.list = async (prefix, options) => {
      if (prefix.endsWith("/log/")) await pairs.log(1);
      return await list(prefix, options);
    };
    match(refusal(await rig.request()), /^primary_alive: /);
    const view = await rig.promote({ force: true });
    deepEqual(endWarningsOf(view.end), [stillWritingWarning]);
    ok(lostIn(view).includes(`after ${exactTime(view.position)}`));
    await has(rig.first, pairs, view.position);
  },
);

Deno.test("a standby that cannot start following says why", async () => {
  const world = simWorld();
  const { store } = new TestArchive();
  const options = {
    founders: foundersOf(["a"]),
    standby: { openArchive: () => Promise.resolve({ store }), follow: { url, delayMs: 0 } },
  };
  const { scheduler } = world;
  const member = await scheduler.until(SimMember.open(world, "a", undefined, options));
  await scheduler.run(2_000);
  const standby = standbyOf(member);
  const view = await scheduler.until(standby.view(member.soon));
  deepEqual([view?.from, view?.position, view?.end], [url, 0, undefined]);
  match(view?.waiting ?? "", /contains no cluster/);
  const outcomes = [
    await scheduler.until(standby.promote({ ...member.soon, force: true })),
    await scheduler.until(standby.pause(member.soon)),
  ];
  for (const outcome of outcomes) match(refusal(outcome), /^no_standby: .*not started following/);
});

Deno.test(
  "a primary of an earlier release counts as alive until it has missed a segment",
  slow,
  async () => {
    const rig = await StandbyRig.open();
    const { pairs, first } = rig;
    await pairs.archive.log(pairs.position, pairs.position = first.clock.wallMicros(), []);
    for (const code of ["primary_alive", undefined]) {
      await rig.run(50_000);
      const plan = await first.scheduler.until(standbyOf(first).planPromotion(first.soon));
      ok("refusal" in plan);
      equal(plan.refusal?.code, code);
    }
  },
);
