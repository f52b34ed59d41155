import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import { ConsensusError, PeerCallError } from "../../../../consensus/mod.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { jsonKind, packBody, unpackBody } from "../../../../sharding/shard/rpc/group_calls.ts";
import { CallFixture, SetView } from "./call_fixture.ts";

const echo = jsonKind<string, string>("echo");
const greet = jsonKind<null, string>("greet", { isForMembers: true });

/** Every node answers `echo` for both groups: with its id, the group's id and the text. */
async function open() {
  const fixture = await CallFixture.open();
  const heard: string[] = [];
  const behaviour = { before: (_text: string): void | Promise<void> => {} };
  for (const { nodeId, calls, groups } of fixture.nodes) {
    for (const group of groups.values()) {
      calls.handle(echo, group, async (text) => {
        const answer = `${nodeId}/${group.groupId} ${text}`;
        heard.push(answer);
        await behaviour.before(text);
        return answer;
      });
      calls.handle(greet, group, () => Promise.resolve(`${nodeId}/${group.groupId}`));
    }
  }
  const ask = (
    nodeId: number,
    text: string,
    given: { groupId?: number; effect?: "read" | "idempotent" | "once"; ms?: number } = {},
  ) => {
    const { groupId = 2, effect = "once", ms } = given;
    const { calls, groups } = fixture.nodes[nodeId - 1];
    const group = groups.get(groupId);
    if (group === undefined) throw new Error("There is no such group");
    const call = { kind: echo, group, question: text };
    return calls.atLeader(call, { ...fixture.deadline(ms), effect });
  };
  return {
    fixture,
    heard,
    behaviour,
    ask,
    [Symbol.asyncDispose]: () => fixture[Symbol.asyncDispose](),
  };
}

Deno.test("GroupCalls.atLeader() is answered by the leader, on this node or another", async () => {
  await using given = await open();
  equal(await given.ask(1, "a"), "1/2 a");
  equal(await given.ask(2, "b"), "1/2 b");
  given.fixture.lead(2);
  equal(await given.ask(2, "c"), "2/2 c");
  equal(await given.ask(3, "d"), "2/2 d");
});

Deno.test("Two groups on one node do not take each other's calls", async () => {
  await using given = await open();
  const { fixture, ask } = given;
  fixture.lead(2, 3);
  deepEqual(
    await Promise.all(
      [1, 2, 3].flatMap((from) => [2, 3].map((groupId) => ask(from, "x", { groupId }))),
    ),
    ["1/2 x", "2/3 x", "1/2 x", "2/3 x", "1/2 x", "2/3 x"],
  );
  // Node 3 believes in a leader that leads another group only.
  fixture.nodes[2].group(3).set(false, 1);
  const asking = ask(3, "y", { groupId: 3 });
  await fixture.clock.sleep(20);
  equal(given.heard.includes("1/3 y"), false);
  fixture.nodes[2].group(3).set(false, 2);
  equal(await asking, "2/3 y");
});

Deno.test("GroupCalls.atLeader() looks again who leads, and nothing is passed on", async () => {
  await using given = await open();
  const { fixture, ask, heard } = given;
  fixture.lead(3);
  // Node 2 still believes in node 1, which knows better.
  fixture.nodes[1].group(2).set(false, 1);
  const asking = ask(2, "a");
  await fixture.clock.sleep(20);
  deepEqual(heard, []);
  fixture.nodes[1].group(2).set(false, 3);
  equal(await asking, "3/2 a");
});

// Guarantee: REQ-1
Deno.test("GroupCalls.atLeader() waits for a leader until the deadline", async () => {
  await using given = await open();
  const { fixture, ask } = given;
  fixture.lead(undefined);
  await rejects(ask(2, "a", { ms: 40 }), { code: "no_leader" });
  const asking = ask(2, "b");
  await fixture.clock.sleep(20);
  fixture.lead(2);
  equal(await asking, "2/2 b");
});

Deno.test("GroupCalls.atLeader() gives a call that may be repeated up once another node leads", async () => {
  for (const effect of ["read", "idempotent"] as const) {
    await using given = await open();
    const { fixture, ask, behaviour, heard } = given;
    const paused = Promise.withResolvers<void>();
    behaviour.before = () => heard.length === 1 ? paused.promise : undefined;
    let isSettled = false;
    const asking = ask(2, "a", { effect }).finally(() => isSettled = true);
    await fixture.clock.sleep(10);
    // In between nobody leads, and the old leader may answer yet.
    fixture.lead(undefined);
    await fixture.clock.sleep(10);
    equal(isSettled, false);
    fixture.lead(3);
    equal(await asking, "3/2 a");
    equal(fixture.nodes[1].group(2).observerCount, 0);
    paused.resolve();
  }
});

Deno.test("GroupCalls.atLeader() waits for the old leader where a second attempt would do harm", async () => {
  await using given = await open();
  const { fixture, ask, behaviour, heard } = given;
  const paused = Promise.withResolvers<void>();
  behaviour.before = () => paused.promise;
  const asking = ask(2, "a");
  await fixture.clock.sleep(10);
  fixture.lead(3);
  await fixture.clock.sleep(20);
  paused.resolve();
  equal(await asking, "1/2 a");
  deepEqual(heard, ["1/2 a"]);
});

// A retry must not do twice what was done, nor say that it was not.
Deno.test("GroupCalls.atLeader() repeats what may have been done only where that does no harm", async () => {
  await using given = await open();
  const { fixture, ask, behaviour, heard } = given;
  const [, second] = fixture.nodes;
  // The connection breaks while the call is under way: its answer finds nobody.
  behaviour.before = async (text) => {
    if (heard.filter((answer) => answer.endsWith(text)).length > 1) return;
    await fixture.reconnect(second);
  };
  await rejects(ask(2, "once"), { code: "outcome_unknown" });
  await fixture.clock.sleep(20);
  equal(await ask(2, "twice", { effect: "idempotent" }), "1/2 twice");
  deepEqual(heard, ["1/2 once", "1/2 twice", "1/2 twice"]);
});

Deno.test("GroupCalls brings the failures of handlers back with what helps, from here and from there", async () => {
  await using given = await open();
  const { ask, behaviour } = given;
  const failures: readonly [Error, object][] = [
    [new ShardError("version_vacuumed", "Cannot", { oldestVersion: 7 }), {
      name: "ShardError",
      code: "version_vacuumed",
      message: "Cannot",
      oldestVersion: 7,
    }],
    [new ConsensusError("disk_full", "Cannot"), { name: "ShardError", code: "disk_full" }],
    [new PeerCallError("refused", "It is taken"), { code: "refused", message: "It is taken" }],
  ];
  for (const [failure, want] of failures) {
    behaviour.before = () => {
      throw failure;
    };
    await rejects(ask(1, "here"), want);
    await rejects(ask(2, "there"), want);
  }
});

Deno.test("GroupCalls offers again what another node surely has not done", async () => {
  await using given = await open();
  const { ask, behaviour, heard } = given;
  behaviour.before = () => {
    if (heard.length < 3) throw new ConsensusError("proposal_dropped", "Cannot propose");
  };
  equal(await ask(2, "a"), "1/2 a");
  equal(heard.length, 3);
});

Deno.test("GroupCalls.atNode() is answered by any member, where the kind is for members", async () => {
  await using given = await open();
  const { fixture } = given;
  const { calls } = fixture.nodes[0];
  const group = fixture.nodes[0].group(3);
  const soon = fixture.deadline();
  equal(await calls.atNode(2, { kind: greet, group, question: null }, soon), "2/3");
  await rejects(
    calls.atNode(2, { kind: echo, group, question: "x" }, soon),
    { code: "not_leader", message: /does not lead group 3$/ },
  );
  const elsewhere = new SetView(9);
  await rejects(
    calls.atNode(2, { kind: greet, group: elsewhere, question: null }, soon),
    { code: "not_leader" },
  );
});

Deno.test("packBody() and unpackBody() carry what is JSON, and refuse what is not", () => {
  const body = { a: [1, "ä"], b: null };
  deepEqual(unpackBody(packBody(body)), body);
  for (const text of ["", "{", "\xff"]) {
    throws(() => unpackBody(new TextEncoder().encode(text)), { code: "invalid" });
  }
});
