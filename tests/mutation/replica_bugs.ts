/**
 * Planted bugs of replicas and the ways to their leader: versions, reads on any node, commands passed on.
 *
 * @module
 */
import { takeoverWithoutWait } from "./handover_bugs.ts";
import type { PlantedBug } from "./mutant_runner.ts";

const source = (name: string): string => `sharding/shard/${name}.ts`;
const twin = (name: string): string[] => [`tests/sharding/shard/${name}_test.ts`];

/** Every one of them. */
export const replicaBugs: readonly PlantedBug[] = [
  {
    name: "the watermark passes the version that an idle shard has just returned",
    file: source("replica/horizon_drawing"),
    find: "this.idleSpans.floor(Math.max(0, base - retentionMicros - unconfirmedMicros))",
    replace: "Math.max(0, base - retentionMicros - unconfirmedMicros)",
    tests: twin("replica/idle_spans"),
  },
  {
    name: "a replica that has not caught up answers every eventual read",
    file: source("replica/replay_check"),
    find: "if (this.#progress.isDone) {",
    replace: "if (true) {",
    tests: ["tests/server/node/eventual_reads_test.ts"],
  },
  {
    name: "a new leader draws versions that an old one has promised",
    file: source("replica/replica_versions"),
    find: "startAbove(Math.max(reserved, this.#engine.applied.lastVersion));",
    replace: "startAbove(this.#engine.applied.lastVersion);",
    more: takeoverWithoutWait,
    tests: twin("replica/replica_versions"),
  },
  {
    name: "a follower reads at what it has not applied",
    file: source("replica/replica_versions"),
    find: "if (this.#told.index <= index) this.#close(this.#told.mark);",
    replace: "this.#close(this.#told.mark);",
    tests: twin("replica/replica_versions"),
  },
  {
    name: "time is closed beyond the window in the log",
    file: source("replica/replica_versions"),
    find: "this.#close(Math.min(this.#source.close(this.#windowEnd), this.#windowEnd));",
    replace: "this.#closed = Math.max(this.#closed, this.#source.close(Number.MAX_SAFE_INTEGER));",
    tests: twin("replica/replica_versions"),
  },
  {
    name: "time is closed over what is sealed and not applied",
    file: source("replica/replica_versions"),
    find: "} else if (this.#sealedCount === 0) {",
    replace: "} else {",
    tests: twin("replica/replica_versions"),
  },
  {
    name: "a follower does not wait for what the leader had applied",
    file: source("replica/read_gate"),
    find: "if (replica.appliedIndex < index) await group.whenApplied(index, { deadlineMs });",
    replace: "",
    tests: twin("replica/read_gate"),
  },
  {
    name: "a leader reads without looking at its lease",
    file: source("replica/read_gate"),
    find: "const isLocal = group.isLeader && group.holdsLease() && leader.isClear(key) ||",
    replace: "const isLocal = group.isLeader && leader.isClear(key) ||",
    tests: twin("replica/read_gate"),
  },
  {
    name: "a call that may have been done is repeated where that does harm",
    file: source("rpc/retry"),
    find: '(isInDoubt && effect !== "once")',
    replace: "isInDoubt",
    tests: [...twin("rpc/retry"), ...twin("rpc/group_calls")],
  },
  {
    name: "a call that must not be repeated is given up once another node leads",
    file: source("rpc/group_calls"),
    find: '(effect === "once" ? answer : untilReplaced(group, leaderId, answer))',
    replace: "untilReplaced(group, leaderId, answer)",
    tests: twin("rpc/group_calls"),
  },
  {
    name: "what was known of a tree counts for the one that took its place",
    file: source("replica/read_gate"),
    find: "return atMs > this.#restoredAtMs ? atMs : -Infinity;",
    replace: "return atMs;",
    tests: twin("replica/read_gate"),
  },
  {
    name: "what may have been done is reported as surely not done",
    file: source("rpc/retry"),
    find: "if (isDoubtful) throw outcomeUnknown(error, clock.monotonicMs() >= deadlineMs);",
    replace: "",
    tests: twin("rpc/retry"),
  },
  {
    name: "a group answers the calls of another one",
    file: source("rpc/group_calls"),
    find: "this.#handlers.get(name)?.get(groupId)",
    replace:
      "[...this.#handlers.get(name)?.values() ?? []].find(({ group }) => groupId && group.isLeader)",
    tests: twin("rpc/group_calls"),
  },
  {
    name: "a new process on the direct link continues the tunnel of the old one",
    file: "consensus/peers/relay.ts",
    find: "if (peer.tunnel.directPongCount === undefined) this.#endTunnel(peer);",
    replace: "if (false) this.#endTunnel(peer);",
    tests: ["tests/consensus/peers/relay_test.ts"],
  },
  {
    name: "a one-way link takes over from a tunnel",
    file: "consensus/peers/relay.ts",
    find: "(type === packetTypes.pong ? 1 : 0)",
    replace: "4",
    tests: ["tests/consensus/peers/relay_test.ts"],
  },
  {
    name: "a link with a wrong MTU takes over from a tunnel",
    file: "consensus/peers/relay.ts",
    find: "new Uint8Array(10_000)",
    replace: "new Uint8Array(0)",
    tests: ["tests/consensus/peers/relay_test.ts"],
  },
  {
    name: "a quiet group with a witness sleeps through flushes",
    file: "consensus/raft/heartbeat.ts",
    find: "if (core.safeIndex > leader.quietSafeIndex) wakeLeader(core, leader);",
    replace: "",
    tests: ["tests/sim/cluster/log_bound_test.ts"],
  },
  {
    name: "a pinned witness asks no data voter to flush",
    file: "consensus/group/raft_group.ts",
    find: "if (!this.#isStopped) this.#shared.peers?.relief.request(this.#group);",
    replace: "",
    tests: ["tests/sim/cluster/log_bound_test.ts"],
  },
  {
    name: "a call that comes twice runs twice",
    file: "consensus/peers/channel.ts",
    find: "if (!this.#receivedCalls.isNew(source, incarnation, number)) continue;",
    replace: "this.#receivedCalls.isNew(source, incarnation, number);",
    tests: ["tests/consensus/peers/channel_test.ts"],
  },
  {
    name: "a large call travels among many",
    file: "consensus/peers/channel.ts",
    find: 'options.isGathered === true && lane === "control"',
    replace: "options.isGathered === true",
    tests: ["tests/consensus/peers/many_test.ts"],
  },
  {
    name: "calls of many whose frame was not sent wait for their deadline",
    file: "consensus/peers/channel.ts",
    find: "isCall ? parts.map(({ number }) => number) : undefined",
    replace: "undefined",
    tests: ["tests/consensus/peers/many_test.ts"],
  },
  {
    name: "calls of many share the deadline of the first",
    file: "consensus/peers/channel.ts",
    find: "nowMs + leftMs",
    replace: "nowMs + parts[0].tag",
    tests: ["tests/consensus/peers/many_test.ts"],
  },
  {
    name: "calls of many that come twice run twice",
    file: "consensus/peers/channel.ts",
    find: "if (!this.#receivedCalls.isNew(",
    replace: "if (!isMany && !this.#receivedCalls.isNew(",
    tests: ["tests/consensus/peers/many_test.ts"],
  },
  {
    name: "answers of many to two processes of a node are mixed",
    file: "consensus/peers/many.ts",
    find: " && many.incarnation === incarnation",
    replace: "",
    tests: ["tests/consensus/peers/many_test.ts"],
  },
  {
    name: "holds that another leader's horizon has passed go on",
    file: source("replica/replica"),
    find: "if (!this.isLeading || isRaisedByCommand) this.#revokePassedPins(horizons);",
    replace: "",
    tests: [...twin("replica/horizon_drawing"), ...twin("replica/replica")],
  },
  {
    name: "a watch on a follower goes on below the horizon of its rule",
    file: source("replica/replica"),
    find: "Math.max(isNarrow ? 0 : userVersion, horizonOver(horizons, start, end))",
    replace: "isNarrow ? horizonOver(horizons, start, end) : userVersion",
    tests: twin("replica/horizon_drawing"),
  },
  {
    name: "the watermark passes what is held on another member",
    file: source("replica/horizon_drawing"),
    find: "Math.min(ownHeldVersion ?? Infinity, this.#keptForOthers,",
    replace: "Math.min(ownHeldVersion ?? Infinity,",
    tests: twin("replica/horizon_drawing"),
  },
  {
    name: "replicas are compared without their versions",
    file: source("maintenance/state_hash"),
    find: "    entry.u64(version);",
    replace: "",
    tests: twin("maintenance/state_hash"),
  },
  {
    name: "a new member is not made known to the channel",
    file: "sharding/cluster/peer_book.ts",
    find: "if (isOther) this.#tellChannel();",
    replace: "",
    tests: ["tests/sharding/cluster/peer_book_test.ts"],
  },
  {
    name: "the members table is not made durable when it changes",
    file: "sharding/cluster/peer_book.ts",
    find: "this.#flushing ??= this.#flush();",
    replace: "",
    tests: ["tests/sharding/cluster/peer_book_test.ts"],
  },
  {
    name: "a clock step is not recorded if cluster time leaps with it",
    file: "server/node/offset_recorder.ts",
    find: "if (stepMicros !== 0) this.#add(",
    replace: "if (stepMicros === Infinity) this.#add(",
    tests: ["tests/server/backup/restore/archived_offsets_test.ts"],
  },
];
