import { equal } from "node:assert/strict";
import { PeerCallError } from "../../../consensus/mod.ts";
import {
  ArchivePositions,
  type PositionSources,
} from "../../../sharding/cluster/archive_positions.ts";
import { emptyMetaState } from "../../../sharding/cluster/state/meta_state.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";

/** A member of the meta group, and what its leader answers. */
function member(answer: () => Promise<number>) {
  const scheduler = new Scheduler();
  const applied = Promise.withResolvers<void>();
  const archive = (target: string, position: number) =>
    ({ target, position }) as (typeof emptyMetaState.archives)[0];
  const machine = { state: emptyMetaState };
  const group = {
    groupId: 1,
    isLeader: false,
    leaderId: 2,
    appliedIndex: 5,
    observe: () => () => {},
    holdsLease: () => true,
    confirmRead: () => Promise.resolve(),
    whenApplied: (index: number) => {
      equal(index, 8);
      return applied.promise;
    },
  };
  const calls = { handle: () => {}, atLeaderOnce: answer } as unknown as PositionSources["calls"];
  const positions = new ArchivePositions();
  positions.start({ machine, group, calls, clock: new SimClock(scheduler) });
  return { positions, scheduler, machine, group, applied, archive };
}

Deno.test("ArchivePositions lets nothing go before it knows what the meta group has committed", async () => {
  let failures = 2;
  const { positions, scheduler, machine, applied, archive } = member(() =>
    failures-- > 0
      ? Promise.reject(new PeerCallError("not_leader", "Another one leads"))
      : Promise.resolve(8)
  );
  equal(positions.version, 0);
  await scheduler.run(1_000);
  // The answer is there, but not what it tells of.
  equal(positions.version, 0);
  machine.state = { ...emptyMetaState, archives: [archive("a", 70), archive("b", 50)] };
  applied.resolve();
  await scheduler.run(1);
  equal(positions.version, 50);
  await positions.stop();
});

Deno.test("ArchivePositions needs no answer on a leader with a lease", () => {
  const leading = member(() => new Promise(() => {}));
  leading.group.isLeader = true;
  equal(leading.positions.version, Infinity);
});
