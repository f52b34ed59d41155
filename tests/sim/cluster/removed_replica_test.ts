import { equal, ok } from "node:assert/strict";
import type { Node } from "../../../server/node/mod.ts";
import { shardIdOf } from "../../../sharding/cluster/state/shards_state.ts";
import { identityOf, text } from "./cluster_clients.ts";
import { Traffic } from "./dense/traffic.ts";
import { PlainCluster } from "./plain_cluster.ts";
import type { SimMember } from "./sim_member.ts";
import { leadsShardOf } from "./workload_tools.ts";

const key = "key";
const requestMs = 60_000;
/** Far less than the time for which a removed replica stays open. */
const responseMsMax = 1_000;

Deno.test("requests that wait for a replica's log continue elsewhere once it is removed", async () => {
  using cluster = new PlainCluster(1, {
    roles: ["data", "data", "data", "data"],
    shardCount: 2,
    replicaCount: 3,
    isHeadless: true,
    options: {},
  });
  const { scheduler, members, network } = cluster;
  const traffic = new Traffic();
  network.tap = traffic.tap;
  await cluster.settle();

  /** Stops the entries of the key's shard from reaching or leaving a member, and at first all its Raft messages. */
  const stall = (member: SimMember, isolatedUntilMs = 0): Disposable =>
    traffic.delay(({ form, name, groupId, source, target }) => {
      const isOwn = form === "raft" && shardIdOf(groupId) === shardOf(member) &&
        [source, target].includes(member.identity.nodeId);
      return isOwn && (scheduler.nowMs < isolatedUntilMs || name === "append") ? 10 * requestMs : 0;
    });
  const memberThat = (leads: boolean | undefined): SimMember =>
    members.filter((member) => leadsShardOf(member, key) === leads)[0];
  const remove = async (member: SimMember, waiting: Promise<unknown>[]): Promise<void> => {
    let isAnswered = false;
    Promise.race(waiting).catch(() => {}).then(() => isAnswered = true);
    await scheduler.run(5_000);
    ok(!isAnswered);
    const move = { shard: shardOf(member), from: member.name, to: memberThat(undefined).name };
    const moving = nodeOf(member).cluster.run(
      { kind: "move", ...move },
      member.deadline(requestMs),
    );
    ok((await scheduler.until(moving)).isDone);
    for (let count = 0; leadsShardOf(member, key) !== undefined; count++) {
      ok(count < 300, "The replica stays");
      await scheduler.run(100);
    }
    await scheduler.until(Promise.all(waiting), responseMsMax);
  };
  const put = (member: SimMember, count: number): Promise<{ readonly outcome: string }> =>
    nodeOf(member).database.run(
      { kind: "put", key, value: text(String(count)) },
      { ...member.deadline(requestMs), request: identityOf({ id: 1, count }) },
    );

  {
    const follower = memberThat(false);
    using _ = stall(follower);
    await scheduler.until(put(memberThat(true), 1));
    const { database } = nodeOf(follower);
    const one = database.get(key, follower.deadline(requestMs));
    const many = database.getMany([key, "a", "b", "c"], follower.deadline(requestMs));
    await remove(follower, [one, many]);
    for (const value of [(await one).value, (await many).values[0]]) {
      equal(new TextDecoder().decode(value?.bytes), "1");
    }
  }
  await scheduler.run(10_000);
  const leader = memberThat(true);
  using _ = stall(leader, scheduler.nowMs + 4_000);
  const written = put(leader, 2);
  await remove(leader, [written]);
  equal((await written).outcome, "committed");
});

function nodeOf({ node }: SimMember): Node {
  ok(node !== undefined);
  return node;
}

function shardOf(member: SimMember): number {
  const { shardMap } = nodeOf(member).cluster;
  return shardMap.idOf(shardMap.shardOf(key));
}
