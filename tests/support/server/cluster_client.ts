/**
 * The application over a node of a cluster in virtual time.
 *
 * @module
 */
import { ConsensusError } from "../../../consensus/mod.ts";
import type { AppContext } from "../../../server/requests/context/context.ts";
import { GroupCalls } from "../../../sharding/shard/rpc/group_calls.ts";
import type { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { placedCluster, unplacedCluster } from "../../sharding/router/placed_cluster.ts";
import { application } from "./application.ts";
import { harness } from "./harness.ts";

const secondShardGroupId = 3;

/** Returns a `fetch` that the node `a` answers. The caller lets the time pass. */
export function fetchOf(cluster: ArchivedCluster, given: Partial<AppContext> = {}): typeof fetch {
  const { node: { database }, clock } = cluster.member();
  const { app } = application({ ...harness().server.context, database, clock, ...given });
  return async (input, init) => await app.fetch(new Request(input, init));
}

/** Returns a function that asks the node `a`, and lets time pass until the answer is there. */
export function clientOf(cluster: ArchivedCluster, given: Partial<AppContext> = {}) {
  const fetch = fetchOf(cluster, given);
  const start = async (method: string, path: string, init?: RequestInit) => {
    const answer = await fetch(`http://127.0.0.1${path}`, { ...init, method });
    const text = await answer.text();
    return { status: answer.status, body: text === "" ? undefined : JSON.parse(text) };
  };
  const send: typeof start = (...asked) => cluster.world.scheduler.until(start(...asked));
  return Object.assign(send, { start });
}

/** Runs a test with a second shard that has no leader: once placed, and once on all nodes. */
export async function withLostShard(
  test: (cluster: ArchivedCluster) => Promise<void>,
): Promise<void> {
  {
    await using cluster = await placedCluster();
    cluster.kill("c");
    await cluster.run(4_000);
    await test(cluster);
  }
  await using cluster = await unplacedCluster();
  const { atLeaderOnce } = GroupCalls.prototype;
  using stack = new DisposableStack();
  stack.defer(() => void (GroupCalls.prototype.atLeaderOnce = atLeaderOnce));
  // No loss of nodes takes the leader of one such shard alone.
  GroupCalls.prototype.atLeaderOnce = function (this: GroupCalls, call, options) {
    return call.group.groupId === secondShardGroupId
      ? Promise.reject(new ConsensusError("not_leader", "Cannot call: nobody leads"))
      : atLeaderOnce.call(this, call, options);
  } as typeof atLeaderOnce;
  await test(cluster);
}
