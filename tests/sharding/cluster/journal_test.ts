import { deepEqual, equal } from "node:assert/strict";
import { ClusterJournal, whyLeaderless } from "../../../sharding/cluster/journal.ts";
import type { EventText } from "../../../sharding/cluster/state/meta_state.ts";
import type { Clock, LogFields } from "../../../storage/env/mod.ts";
import { FakeCluster } from "./admin_fixture.ts";
import { member } from "./member_fixture.ts";

const election: EventText = {
  kind: "election",
  node: "n2",
  groupId: 2,
  term: 6,
  reason: "leader lost",
};

/** Begins to write the journal of node 1. @returns Its lines so far, each time. */
async function journal(members?: Parameters<typeof FakeCluster.open>[0]) {
  const cluster = await FakeCluster.open(members);
  const lines: string[] = [];
  const log = (level: string, event: string, fields: LogFields = {}) => {
    if (level === "debug") return;
    const { member, reason, kind } = fields;
    const words = [level, event, kind, member, reason];
    lines.push(words.filter((word) => word !== undefined).join(" "));
  };
  const state = { isRemoved: false };
  const parts = { ...cluster.parts, logger: { log } };
  const written = new ClusterJournal(parts, () => state.isRemoved);
  written.start();
  return { cluster, state, parts, written, lines: () => lines.splice(0) };
}

Deno.test("ClusterJournal is silent while all is well, and over short gaps", async () => {
  const { cluster, lines, written } = await journal();
  await cluster.pass(600_000);
  cluster.channel.connected.delete(2);
  cluster.data.ledBy(undefined);
  await cluster.pass(2_500);
  cluster.channel.connected.add(2);
  cluster.data.ledBy(3);
  await cluster.pass(60_000);
  deepEqual(lines(), []);
  written.stop();
});

Deno.test("ClusterJournal tells of members that go and come back, once", async () => {
  const { cluster, lines, written } = await journal();
  cluster.channel.connected.delete(2);
  cluster.channel.failure = "no route";
  await cluster.pass(300_000);
  deepEqual(lines(), ["warn member_lost n2 no route"]);
  cluster.channel.connected.add(2);
  await cluster.pass(300_000);
  deepEqual(lines(), ["info member_found n2"]);
  written.stop();
});

Deno.test("ClusterJournal names the voters that are missing while nobody leads, each minute", async () => {
  const { cluster, lines, written, parts } = await journal();
  equal(whyLeaderless(parts), undefined);
  cluster.meta.ledBy(undefined);
  equal(whyLeaderless(parts), "3 of 3 voters are reachable");
  for (const nodeId of [2, 3]) cluster.channel.connected.delete(nodeId);
  await cluster.pass(70_000);
  const missing = "warn leader_missing 1 of 3 voters are reachable, missing: n2, n3";
  deepEqual(lines(), ["warn member_lost n2", "warn member_lost n3", missing, missing]);
  cluster.meta.ledBy(1);
  await cluster.pass(2_000);
  deepEqual(lines(), ["info leader_found"]);
  written.stop();
});

Deno.test("ClusterJournal tells each event once, and none that is old", async () => {
  const { cluster, lines, written } = await journal();
  cluster.apply({ kind: "event", event: election });
  cluster.apply({ kind: "event", event: { ...election, kind: "damage", reason: "rot" } });
  deepEqual(lines(), ["info cluster_event election leader lost", "warn cluster_event damage rot"]);
  written.stop();
  cluster.apply({ kind: "event", event: election });
  deepEqual(lines(), []);
  // A process that began two minutes after the event, and applies it again.
  const { clock } = cluster;
  const later: Clock = {
    wallMicros: () => clock.wallMicros() + 120_000_000,
    monotonicMs: () => clock.monotonicMs(),
    sleep: (delayMs) => clock.sleep(delayMs),
    setTimer: (delayMs, fire) => clock.setTimer(delayMs, fire),
    defer: (run) => clock.defer(run),
    yield: () => clock.yield(),
  };
  const again = new ClusterJournal({ ...cluster.parts, clock: later }, () => false);
  again.start();
  cluster.apply({ kind: "event", event: election });
  deepEqual(cluster.logged, []);
  again.stop();
});

Deno.test("ClusterJournal does not speak of a node that is alone or was removed", async () => {
  const alone = await journal([member(1)]);
  alone.cluster.apply({ kind: "event", event: election });
  deepEqual(alone.lines(), []);
  alone.written.stop();
  const { cluster, state, lines, written } = await journal();
  state.isRemoved = true;
  cluster.channel.connected.clear();
  cluster.meta.ledBy(undefined);
  await cluster.pass(60_000);
  deepEqual(lines(), []);
  written.stop();
});
