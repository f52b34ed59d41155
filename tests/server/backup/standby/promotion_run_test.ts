import { equal, match, ok, rejects } from "node:assert/strict";
import type { Power } from "../../../sharding/cluster/sim_members.ts";
import { folder } from "../../../storage/archive/archive_fixture.ts";
import { fewOf, isLongRun, numbersTo, withShare } from "../../../support/share.ts";
import { done, follows, has, isEnding, standbyOf } from "../pair_archive.ts";
import { faultPatterns, faults, StandbyRig } from "../standby_rig.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

// Guarantee: BAK-7
Deno.test("a fault after the first check refuses the promotion, and the standby goes on", async () => {
  for (const fault of fewOf(1, faults)) {
    const rig = await StandbyRig.open();
    await rig.pause();
    await rig.archiveTwo();
    let hasBegun = false;
    rig.fault = () => {
      hasBegun ||= isEnding(rig.first);
      return hasBegun ? fault : undefined;
    };
    await rejects(rig.promote({ to: "latest" }), faultPatterns[fault]);
    await rejects(rig.first.put("x", "1"), { code: "standby" });
    rig.fault = () => undefined;
    await rig.resume();
    await rig.pairs.log(2);
    await follows(rig.first, rig.pairs);
    equal((await rig.promote()).position, rig.pairs.position);
  }
});

Deno.test("a promotion is refused if the last segment disappears after the first check", async () => {
  const rig = await StandbyRig.open();
  const { store } = rig.pairs;
  await rig.pause();
  await rig.pairs.log(2);
  const list = store.list.bind(store);
  store.list = (prefix, options) =>
    prefix.endsWith("/log/") && isEnding(rig.first) ? Promise.resolve([]) : list(prefix, options);
  await rejects(rig.promote({ to: "latest" }), /left behind/);
});

Deno.test(
  "a promotion ends the same way wherever its node loses power",
  { ignore: !isLongRun },
  withShare({ few: 6, sweep: 24 }, async (share) => {
    for (const number of share.of(numbersTo(144))) {
      const kind = (["target", "forced", "refused"] as const)[number % 3];
      const power: Power = {};
      const rig = await StandbyRig.open(["a"], { power });
      await rig.pause();
      const before = await rig.archiveTwo();
      const micros = rig.pairs.position - 1_000_000;
      let hasBegun = false;
      rig.fault = () =>
        kind !== "target" && (hasBegun ||= isEnding(rig.first)) ? "missing" : undefined;
      const options = {
        to: kind === "target" ? { micros } : "latest" as const,
        force: kind === "forced",
      };
      power.lostAt = rig.first.disk.operationCount + Math.ceil(number / 3) * 2;
      standbyOf(rig.first).promote({ ...rig.first.soon, ...options }).catch(() => {});
      for (let count = 0; count < 60 && power.left === undefined; count++) await rig.run(100);
      await rig.world.scheduler.until(rig.start(0, { image: power.left ?? rig.first.kill() }));
      // The operator repeats the command.
      if (kind === "refused") {
        await rejects(rig.promote(options), /left behind/);
        await rejects(rig.first.put("x", "1"), { code: "standby" });
        rig.fault = () => undefined;
      }
      const view = await rig.promote(options);
      const expected = { target: micros, forced: before, refused: rig.pairs.position }[kind];
      equal(view.position, expected);
      equal(view.notRestored?.[0].includes("left behind"), kind !== "refused");
      await has(rig.first, rig.pairs, expected);
      await rig.first.put("x", "1");
    }
  }),
);

Deno.test(
  "another worker completes a forced promotion, and reports the same loss",
  { ignore: !isLongRun },
  withShare({ few: 2, sweep: 6 }, async (share) => {
    for (const afterMs of share.of([0, 2, 4, 6, 8, 12, 16, 24, 500, 1_005, 1_010, 1_020, 1_040])) {
      const rig = await StandbyRig.open(["a", "b", "c"]);
      await rig.run(5_000);
      rig.fault = () => "corrupt";
      const before = await rig.archiveTwo();
      const outcome = await rig.request({ force: true });
      done(outcome);
      await rig.run(afterMs);
      const worker = rig.members.findIndex(({ node }) => shardProgress(node)[0].isLeader);
      ok(worker >= 0);
      rig.members.splice(worker, 1)[0].kill();
      match((await rig.ended(outcome)).notRestored?.[0] ?? "", faultPatterns.corrupt);
      await has(rig.first, rig.pairs, before);
    }
  }),
);

Deno.test("a forced promotion ends although the archive never responds, whatever its target", {
  ignore: !isLongRun,
}, async () => {
  for (const isLatest of [true, false]) {
    const rig = await StandbyRig.open();
    const { pairs, position } = rig;
    await rig.pause();
    await pairs.log(2);
    const hang = () => new Promise<never>(() => {});
    pairs.store.list = pairs.store.get = hang;
    const to = isLatest ? "latest" as const : { micros: pairs.position };
    const deadlineMs = rig.first.clock.monotonicMs() + 60_000;
    const request = standbyOf(rig.first).promote({ to, force: true, deadlineMs });
    done(await rig.world.scheduler.until(request));
    await rig.run(120_000);
    const view = await rig.view();
    match(view?.notRestored?.[0] ?? "still a standby", /left behind.*not responded/);
    equal(view?.position, position);
  }
});

Deno.test("a promotion needs no force after segments were consolidated, or have expired", {
  ignore: !isLongRun,
}, async () => {
  for (const isExpired of [false, true]) {
    const rig = await StandbyRig.open();
    const { pairs, position: from } = rig;
    await pairs.log(2);
    await follows(rig.first, pairs);
    await rig.pause();
    await pairs.log(6);
    for (const { name } of await pairs.store.list(`${folder}${isExpired ? "" : "log/"}`)) {
      await pairs.store.delete(name);
    }
    const writes = pairs.writes.filter(({ version }) => version > from);
    await (isExpired ? pairs.backup() : pairs.archive.log(from, pairs.position, writes));
    await pairs.log(2);
    const view = await rig.promote({ to: "latest" });
    ok(!view.notRestored?.[0].includes("left behind"));
    await has(rig.first, pairs, pairs.position);
  }
});
