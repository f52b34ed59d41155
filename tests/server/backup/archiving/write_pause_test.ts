import { deepEqual, equal } from "node:assert/strict";
import type { PeerChannel } from "../../../../consensus/mod.ts";
import { WritePause } from "../../../../server/backup/archiving/write_pause.ts";
import { NodeServingGate, type ServingGateConfig } from "../../../../server/node/serving_gate.ts";
import type { CommandResult } from "../../../../sharding/shard/model/command_result.ts";
import type { Leader } from "../../../../sharding/shard/replica/leader.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";

/** Node 1 with the peers 2 and 3, of which 2 has placed a hold for both. A write takes 10 ms. */
class HeldNode {
  readonly scheduler = new Scheduler();
  readonly clock = new SimClock(this.scheduler);
  readonly hold: WritePause;
  readonly fencing = {
    isChecking: false,
    role: { role: "primary" },
    checked: (): Promise<void> => Promise.resolve(),
  };
  /** The version or the error code of each write that has ended. */
  readonly results: (number | string)[] = [];
  readonly #connected = new Set([2, 3]);
  readonly #leader: Pick<Leader, "run">;
  #observer: Parameters<PeerChannel["onPeer"]>[0] = {};

  constructor() {
    this.hold = new WritePause({
      nodeId: 1,
      clock: this.clock,
      channel: {
        isConnected: (nodeId) => this.#connected.has(nodeId),
        onPeer: (observer) => void (this.#observer = observer),
      },
    });
    let count = 0;
    const leader = {
      run: async (): Promise<CommandResult> => {
        const version = ++count;
        await this.clock.sleep(10);
        return { outcome: "committed", version, deletedCount: 0, reads: [] };
      },
    };
    this.#leader = new NodeServingGate({
      clock: this.clock,
      pause: this.hold,
      fencing: this.fencing,
      router: { leader },
      hasOwnArchive: true,
    } as unknown as ServingGateConfig);
    this.hold.set(2, { nodeIds: [2, 3], durationMs: 9_000 });
  }

  write(withinMs = 60_000): void {
    const offer = {} as Parameters<Leader["run"]>[0];
    this.#leader.run(offer, { deadlineMs: this.clock.monotonicMs() + withinMs }).then(
      (result) => this.results.push(result.outcome === "committed" ? result.version : 0),
      (error) => this.results.push(error.code),
    );
  }

  setConnected(nodeId: number, isConnected: boolean): void {
    this.#connected[isConnected ? "add" : "delete"](nodeId);
    this.#observer[isConnected ? "up" : "down"]?.(nodeId);
  }

  async after(durationMs: number): Promise<readonly (number | string)[]> {
    await this.scheduler.run(durationMs);
    return this.results;
  }
}

Deno.test("WritePause pauses writes until every stopping node is gone", async () => {
  const node = new HeldNode();
  node.write();
  node.write();
  node.setConnected(2, false);
  deepEqual(await node.after(3_000), []);
  node.setConnected(3, false);
  deepEqual(await node.after(3_100), [1, 2]);
  equal(node.hold.acknowledgedVersion, 2);
});

Deno.test("WritePause ends if its owner hangs, returns or releases it", async () => {
  const [hanging, returning, releasing] = [new HeldNode(), new HeldNode(), new HeldNode()];
  for (const node of [hanging, returning, releasing]) node.write();
  deepEqual(await hanging.after(8_000), []);
  deepEqual(await hanging.after(1_100), [1]);
  returning.setConnected(2, false);
  returning.setConnected(2, true);
  deepEqual(await returning.after(20), [1]);
  releasing.hold.set(2, undefined);
  equal(releasing.hold.isWriting, true);
  deepEqual(await releasing.after(20), [1]);
  equal(releasing.hold.isWriting, false);
});

Deno.test("WritePause rejects a held write at its deadline, and when its own node stops", async () => {
  const node = new HeldNode();
  node.write(100);
  node.write();
  deepEqual(await node.after(200), ["no_leader"]);
  node.hold.beginStop();
  node.write();
  deepEqual(await node.after(1), ["no_leader", "stopped", "stopped"]);
  equal(node.hold.acknowledgedVersion, 0);
});

Deno.test("WritePause does not wait for a stopping node that has already restarted", async () => {
  const node = new HeldNode();
  node.write();
  node.setConnected(3, false);
  node.setConnected(3, true);
  deepEqual(await node.after(500), []);
  node.setConnected(2, false);
  deepEqual(await node.after(20), [1]);
});

Deno.test("a new write does not overtake one that has waited for a fencing check", async () => {
  const node = new HeldNode();
  node.fencing.isChecking = true;
  node.write();
  node.hold.set(2, undefined);
  deepEqual(await node.after(105), []);
  node.fencing.isChecking = false;
  node.write();
  equal(node.hold.isWriting, false);
  deepEqual(await node.after(100), [1, 2]);
});

Deno.test("fencing refuses paused and new writes, and leaves a running one in doubt", async () => {
  const node = new HeldNode();
  node.hold.set(2, undefined);
  node.write();
  node.hold.set(2, { nodeIds: [2], durationMs: 50 });
  node.write();
  node.fencing.role = { role: "fenced" };
  deepEqual(await node.after(100), ["outcome_unknown", "read_only"]);
  node.write();
  deepEqual(await node.after(100), ["outcome_unknown", "read_only", "read_only"]);
});
