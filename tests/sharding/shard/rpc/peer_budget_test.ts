import { deepEqual, equal, rejects } from "node:assert/strict";
import { encodeCommand } from "../../../../sharding/shard/commands/command.ts";
import type { AppliedResult } from "../../../../sharding/shard/model/command_result.ts";
import { withinBudget } from "../../../../sharding/shard/replica/forwarded_admission.ts";
import { runKind } from "../../../../sharding/shard/replica/forwarding_format.ts";
import { PeerBudget } from "../../../../sharding/shard/rpc/peer_budget.ts";
import { collectGarbage, writePooled } from "../../../../storage/env/mod.ts";
import { CallFixture } from "./call_fixture.ts";

type Encodable = Parameters<typeof encodeCommand>[1];

const largeBytes = 20_000;

function put(key: string, sizeBytes = largeBytes): Encodable {
  return {
    kind: "put",
    key,
    value: { bytes: new Uint8Array(sizeBytes), contentType: "text/plain" },
  };
}

/** Node 1 as a leader with memory for one large command. */
class SmallLeader {
  readonly fixture: CallFixture;
  readonly budget: PeerBudget;
  readonly received: WeakRef<ArrayBufferLike>[] = [];
  /** Calling one ends a command that has started. */
  readonly started: (() => void)[] = [];

  constructor(fixture: CallFixture) {
    this.fixture = fixture;
    const { clock, nodes: [{ calls, channel, groups }] } = fixture;
    const isConnected = (nodeId: number) => channel.isConnected(nodeId);
    this.budget = new PeerBudget({ poolSizeBytes: largeBytes, clock, isConnected });
    const run = (_: Uint8Array) =>
      new Promise<AppliedResult>((resolve) =>
        this.started.push(() => resolve({ outcome: "blocked" }))
      );
    for (const group of groups.values()) {
      const serve = withinBudget(this.budget, group, run);
      calls.handle(runKind, group, (bytes, options, source) => {
        this.received.push(new WeakRef(bytes.buffer));
        return serve(bytes, options, source);
      });
    }
  }

  send(command: Encodable, { groupId = 2, from = 1, timeoutMs = 30_000 } = {}): Promise<unknown> {
    const node = this.fixture.nodes[from];
    const question = writePooled((out) => encodeCommand(out, command, { valueSizeBytesMax: 0 }));
    const call = { kind: runKind, group: node.group(groupId), question };
    const result = node.calls.atLeader(call, {
      ...this.fixture.deadline(timeoutMs),
      effect: "idempotent",
    });
    result.catch(() => {});
    return result;
  }

  async startedAfter(waitMs: number): Promise<number> {
    await this.fixture.clock.sleep(waitMs);
    return this.started.length;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.budget.stop();
    for (const node of this.fixture.nodes) node.isClosing = true;
    await this.fixture[Symbol.asyncDispose]();
  }
}

async function fullLeader(): Promise<SmallLeader> {
  const leader = new SmallLeader(await CallFixture.open());
  leader.send(put("first"));
  equal(await leader.startedAfter(10), 1);
  return leader;
}

Deno.test("forwarded writes wait in order without their bodies, which are sent twice", async () => {
  await using leader = await fullLeader();
  const finished: string[] = [];
  for (const key of "abcd") leader.send(put(key)).then(() => finished.push(key));
  equal(await leader.startedAfter(3_000), 1);
  await new Promise((resolve) => setTimeout(resolve));
  collectGarbage();
  deepEqual(leader.received.slice(1).map((body) => body.deref() === undefined), [
    true,
    true,
    true,
    true,
  ]);
  for (let at = 0; at < 5; at++) {
    equal(leader.started.length, at + 1);
    leader.started[at]();
    await leader.fixture.clock.sleep(100);
  }
  equal(finished.join(""), "abcd");
  equal(leader.received.length, 1 + 2 * 4);
});

Deno.test("small writes and settlements pass large writes, and other shards pass a stalled one", async () => {
  await using leader = await fullLeader();
  leader.send(put("large"));
  for (const key of "ab") leader.send(put(key), { groupId: 3 });
  leader.send(put("small", 2_000));
  leader.send({ kind: "settle", name: "n".repeat(16), version: 1 });
  equal(await leader.startedAfter(100), 3);
  equal(await leader.startedAfter(3_000), 4);
});

Deno.test("a write that waits too long is refused, but stays in doubt after a lost attempt", async () => {
  await using leader = await fullLeader();
  await rejects(leader.send(put("a"), { timeoutMs: 2_000 }), { code: "overloaded" });
  leader.started[0]();
  const doubtful = leader.send(put("b"), { timeoutMs: 2_000 });
  equal(await leader.startedAfter(100), 2);
  await leader.fixture.reconnect(leader.fixture.nodes[1]);
  await rejects(doubtful, { code: "outcome_unknown" });
});

Deno.test("a sender that gives up, or a lost leadership, leaves no memory reserved", async () => {
  await using leader = await fullLeader();
  const { fixture } = leader;
  leader.send(put("abandoned"), { from: 2 });
  await fixture.clock.sleep(10);
  leader.send(put("moved"), { groupId: 3 });
  leader.send(put("next"));
  await fixture.clock.sleep(10);
  fixture.nodes[2].isClosing = true;
  fixture.lead(undefined, 3);
  leader.started[0]();
  equal(await leader.startedAfter(2_200), 2);
});
