import { deepEqual, ok } from "node:assert/strict";
import { Session } from "node:inspector/promises";
import { setImmediate as nextTurn } from "node:timers/promises";
import { RoundQueue } from "../../../sharding/router/round_queue.ts";
import type { RoundConfig } from "../../../sharding/router/rounds.ts";
import { drawnFingerprint, SwapWinners } from "../../../sharding/router/swaps.ts";
import type { Plan } from "../../../sharding/router/transaction_plan.ts";
import { emptyPart } from "../../../sharding/shard/commands/part.ts";
import { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { emptyCatalog } from "../../../storage/mod.ts";

const failure = { outcome: "check_failed", failedChecks: [0] };
const transactionCount = 100;

/** Has two clients send swaps that all fail. Returns the number of plans in memory when the last one is sent. */
async function retainedCountOf(keyOf: (client: number) => string): Promise<number> {
  const random = new SeededRandom(1);
  const shards = [{}];
  const queue = new RoundQueue({
    random,
    clock: {
      monotonicMs: () => 0,
      setTimer: () => ({ cancel() {} }),
      defer: (task: () => void) => nextTurn().then(task),
    },
    outcomes: { begin() {}, end() {} },
    probes: { suspectOf() {} },
    winners: new SwapWinners(),
    layout: () => ({ shards }),
  } as unknown as RoundConfig);
  /** Holds back the last decisions while the plans are counted. */
  let pause: Promise<void> | undefined;
  const decide = async () => {
    await nextTurn();
    await pause;
    return { outcome: "decided", result: failure };
  };
  const here = {
    group: { groupId: 1, term: 1, isLeader: true },
    replica: {
      lifecycle: { cededAt: 0 },
      locks: { size: 0 },
      store: { get() {} },
      catalog: emptyCatalog,
    },
    leader: { decide },
  };
  const plans: WeakRef<Plan>[] = [];
  let retainedCount = Infinity;
  await Promise.all([0, 1].map(async (client) => {
    const key = keyOf(client);
    while (plans.length < transactionCount) {
      const checks = [{ key, version: 1 }];
      const plan = {
        command: { kind: "transaction", checks, mutations: [{ op: "set", key }] },
        request: { id: random.bytes(16), fingerprint: drawnFingerprint },
        map: new ShardMap(1, { kind: "whole" }),
        parts: new Map([[0, emptyPart]]),
        home: 0,
        firstKey: key,
        shards,
        here,
      } as unknown as Plan;
      const answer = queue.join(plan, { anchor: key, isChecked: false, deadlineMs: 10_000 });
      if (plans.push(new WeakRef(plan)) === transactionCount) {
        pause = nextTurn().then(collectGarbage).then(() => {
          retainedCount = plans.filter((one) => one.deref() !== undefined).length;
        });
      }
      deepEqual((await answer).result, failure);
    }
  }));
  await nextTurn();
  return retainedCount;
}

async function collectGarbage(): Promise<void> {
  const session = new Session();
  session.connect();
  await session.post("HeapProfiler.collectGarbage");
  session.disconnect();
}

for (const [name, keyOf] of [["different swaps", String], ["one swap", () => "a"]] as const) {
  Deno.test(`RoundQueue releases the transactions of finished rounds: ${name}`, async () => {
    const retainedCount = await retainedCountOf(keyOf);
    ok(retainedCount <= 10, `${retainedCount} of ${transactionCount} plans are in memory`);
  });
}
