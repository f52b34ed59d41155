import { deepEqual, equal } from "node:assert/strict";
import type { MetaProposer } from "../../../../sharding/cluster/parts.ts";
import {
  done,
  ended,
  follows,
  has,
  openThree,
  PairArchive,
  standbyOf,
  url,
} from "../pair_archive.ts";

Deno.test("Standby.reach() hurries the worker, and a switchover's promotion never sleeps", async () => {
  const pairs = await PairArchive.begun();
  const members = await openThree(pairs, { url, delayMs: 0 });
  const [{ scheduler, clock }] = members;
  await follows(members[0], pairs);
  // The leaderships have settled by then.
  await scheduler.until(clock.sleep(10_000));
  const within = (limitMs: number, { clock } = members[0]) => ({
    deadlineMs: clock.monotonicMs() + limitMs,
  });
  for (const member of members) {
    const reaching = standbyOf(member).reach(pairs.position + 1, within(300, member));
    await scheduler.until(clock.sleep(100));
    await pairs.log(1);
    equal(await scheduler.until(reaching), pairs.position);
  }
  const { position } = pairs;
  equal(await scheduler.until(standbyOf(members[0]).reach(position + 1, within(200))), position);
  // Every listing finds another segment.
  const list = pairs.store.list.bind(pairs.store);
  pairs.store.list = async (prefix, options) => {
    await pairs.archive.log(pairs.position, ++pairs.position, []);
    return await list(prefix, options);
  };
  const startMs = scheduler.nowMs;
  const control = members[1].node.cluster as unknown as MetaProposer;
  const command = { kind: "standby", change: { step: "promote", isSwitchover: true } } as const;
  done(await scheduler.until(control.propose(command, members[1].soon)));
  await ended(members[1]);
  equal(scheduler.nowMs - startMs < 300, true, `${scheduler.nowMs - startMs} ms of virtual time`);
  await has(members[1], pairs, position);
  await members[2].put("x", "1");
  deepEqual(members.flatMap(({ fatal }) => fatal), []);
});
