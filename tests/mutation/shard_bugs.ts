/**
 * Planted bugs of several shards: their versions, their transactions, and reads beside these. Most are the
 * mistakes of `tests/models/shards/`.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const oracle = {
  file: "sharding/cluster/oracle.ts",
  tests: ["tests/sharding/cluster/oracle_test.ts"],
};
const versions = { tests: ["tests/sharding/shard/replica/given_versions_test.ts"] };
const proposals = {
  file: "consensus/group/proposals.ts",
  tests: ["tests/consensus/group/proposals_test.ts"],
};
const transactions = {
  file: "sharding/router/transactions.ts",
  tests: ["tests/sharding/router/transactions_test.ts", "tests/sharding/router/router_test.ts"],
};
const outcomes = { ...transactions, file: "sharding/router/outcomes.ts" };
const steps = {
  file: "sharding/shard/commands/across.ts",
  tests: ["tests/sharding/shard/commands/across_test.ts"],
};
const leader = {
  file: "sharding/shard/replica/proposer.ts",
  tests: ["tests/sharding/shard/replica/leader_test.ts"],
};
const leaderReads = { ...leader, file: "sharding/shard/replica/leader_reads.ts" };

/** Every one of them. */
export const shardBugs: readonly PlantedBug[] = [
  {
    ...oracle,
    name: "a new oracle begins below the window of the one before",
    find: "const reserved = meta.windowEnd();",
    replace: "const reserved = 0;",
  },
  {
    ...oracle,
    name: "the windows of oracles that follow each other quickly add up",
    find: "needed + roomCountMin",
    replace: "needed + givenWindowMicros",
  },
  {
    ...oracle,
    name: "the window of a distant oracle ends before the next is committed",
    find: "Math.max(0, diskMs, distanceMs)",
    replace: "Math.max(0, diskMs)",
  },
  {
    ...oracle,
    name: "an oracle answers after its lease",
    find: "if (!group.holdsLease()) await group.confirmRead({ deadlineMs, endorsement });",
    replace: "",
  },
  {
    ...versions,
    name: "an entry gets versions that were asked for under an earlier leadership",
    file: "sharding/shard/replica/given_versions.ts",
    find: "epoch === this.#epoch && ",
    replace: "",
  },
  {
    ...versions,
    name: "an entry takes versions below those of the previous one",
    file: "sharding/shard/replica/given_versions.ts",
    find: " && given > this.#taken",
    replace: "",
  },
  {
    ...proposals,
    name: "a reader waits only for the first header in preparation",
    find: "this.#queue[count - 1];",
    replace: "this.#queue[0];",
  },
  {
    ...proposals,
    name: "upkeep keeps its header although readers behind it have gone on",
    find: ".some(({ isUpkeep }) => !isUpkeep)",
    replace: ".some(() => false)",
  },
  {
    ...proposals,
    name: "a batch that needs a new header waits for admission again",
    find: "else this.#renewHeaders();",
    replace: "else headers.clear();",
  },
  {
    ...proposals,
    name: "a batch grows after it has requested its header",
    find: "this.#headers.count === this.#queue.length;",
    replace: "this.#headers.count === 1 && this.#queue.length === 1;",
  },
  {
    ...versions,
    name: "a new leader answers before it has applied a version of its own term",
    file: "sharding/shard/replica/replica_versions.ts",
    find: "return this.#source.isShared !== true || this.#hasOwn || !this.#isLeading;",
    replace: "return true;",
  },
  {
    ...leaderReads,
    name: "a get does not wait for a write of its key that is on its way",
    find: "replica.isCurrent && !this.#isWritten(key) &&",
    replace: "replica.isCurrent &&",
  },
  {
    ...leaderReads,
    name: "a get does not wait for a transaction that holds its key",
    find: "      !replica.locks.isWritten(key);",
    replace: "      true;",
  },
  {
    name: "a get goes by the closed version once a transaction holds its key",
    file: "sharding/shard/replica/read_gate.ts",
    find: "Math.min(replica.newestVersion, replica.locks.writtenAbove(key))",
    replace: "this.#versionOf(key)",
    tests: ["tests/sharding/shard/replica/read_gate_test.ts"],
  },
  {
    ...leaderReads,
    name: "a follower shows a value that has expired for its leader, while another key is held",
    find: "mark: replica.newestVersion,",
    replace: "mark: replica.closedVersion,",
  },
  {
    ...leaderReads,
    name: "a list in one shard does not wait for transactions that hold keys there",
    find: "?? replica.closedVersion < newestVersion;",
    replace: "?? false;",
  },
  {
    ...leaderReads,
    name: "a version is closed before all is decided that was on its way",
    find: "await this.#catchUp(undefined, { deadlineMs });",
    replace: "",
  },
  {
    ...leaderReads,
    name: "a leader closes a version though another one has led meanwhile",
    find: "      checkTerm(group, term);\n      if (version",
    replace: "      if (version",
  },
  {
    ...transactions,
    name: "a first attempt waits for keys that others hold",
    find: "await this.#prepareOne(running, shard, isOrdered)",
    replace: "await this.#prepareOne(running, shard, true)",
  },
  {
    ...leader,
    name: "a newcomer gets a key for which others wait",
    find: "this.#lockQueue.isFree(touched, place) && !isLocked(",
    replace: "!isLocked(",
  },
  {
    ...transactions,
    name: "an ordered attempt does not lock its home",
    find: "for (const shard of shards) {",
    replace: "for (const shard of others) {",
  },
  {
    ...transactions,
    name: "an ordered attempt goes by the order of its keys",
    find: "[...parts.keys()].sort((left, right) => left - right);",
    replace: "[...parts.keys()];",
  },
  {
    ...leader,
    name: "a coordinator that is elected again goes on with its attempt",
    find:
      "if (group.isLeader && group.term === term) return await this.#append(proposal, deadlineMs);",
    replace: "if (group.isLeader) return await this.#append(proposal, deadlineMs);",
  },
  {
    ...outcomes,
    name: "nobody asks what became of a lock",
    find: "run: () => this.#lookAfterLocks(),",
    replace: "run: () => {},",
  },
  {
    ...outcomes,
    name: "a leader that is asked for the outcome forgets what it runs",
    find: "if (this.#running.has(attempt)) return undefined;",
    replace: "",
  },
  {
    ...outcomes,
    name: "a leader tells an outcome after it was replaced",
    find: "if (!group.isLeader || group.term !== term) {",
    replace: "if (term < 0) {",
  },
  {
    name: "a leader tells an outcome under its lease",
    file: "consensus/group/raft_group.ts",
    find: "return this.#reads.askQuorum(options.deadlineMs);",
    replace: "return this.#reads.confirm(options.deadlineMs);",
    tests: ["tests/consensus/group/raft_group_cluster_test.ts"],
  },
  {
    name: "a settle waits behind a range that waits for its locks",
    file: "sharding/shard/replica/lock_queue.ts",
    find: " || !hasKeys(touched)",
    replace: "",
    tests: ["tests/sharding/shard/replica/lock_queue_test.ts"],
  },
  {
    ...steps,
    name: "a transaction is decided below the version of a prepare",
    find: "if (others.some(isPreparedLater)) return blocked;",
    replace: "",
  },
  {
    ...steps,
    name: "keys that are held behind the commit get its values once more",
    find: "found !== undefined && version > found.attempt.version",
    replace: "found !== undefined && version > 0",
  },
  {
    name: "a decision is forgotten before all shards have settled it",
    file: "sharding/shard/replica/replica.ts",
    find: "Math.min(requestHorizon(lastVersion), windowEnd);",
    replace: "requestHorizon(lastVersion);",
    tests: ["tests/sharding/shard/replica/replica_test.ts"],
  },
  {
    ...steps,
    name: "keys that a transaction has only read are not locked",
    find: "for (const key of [...reads, ...writes])",
    replace: "for (const key of writes)",
  },
  {
    ...steps,
    name: "a transaction commits though what it has read elsewhere has expired",
    find: " || version >= validUntil",
    replace: "",
  },
  {
    ...steps,
    name: "a transaction stands at the version of its prepare in other shards",
    find: "commit.settle(found, version);",
    replace: "commit.settle(found, found.attempt.version + 1);",
  },
  {
    name: "VACUUM passes the version of a reader who waits for other shards",
    file: "sharding/shard/replica/horizon_drawing.ts",
    find: "if (heldElsewhere === Infinity && this.#versions.isShared !== true) return Infinity;",
    replace: "if (heldElsewhere === Infinity) return Infinity;",
    tests: ["tests/sharding/shard/replica/horizon_drawing_test.ts"],
  },
  {
    ...steps,
    name: "a replica settles the keys of a transaction in another order after a restart",
    file: "sharding/shard/commands/locks.ts",
    find: "keys.toSorted((left, right) => left.key < right.key ? -1 : 1);",
    replace: "keys;",
  },
  {
    name: "live watches hear the parts of a transaction in the order in which they come",
    file: "sharding/router/change_feed.ts",
    find: " || left.shard - right.shard",
    replace: "",
    tests: ["tests/sharding/router/change_feed_test.ts"],
  },
  {
    ...leader,
    name: "who waits for locks answers only when nobody listens any more",
    file: "sharding/shard/model/failures.ts",
    find: "export const answerMsMax = 50;",
    replace: "export const answerMsMax = 0;",
  },
  {
    ...outcomes,
    name: "a leader looks for a decision as of before it was confirmed",
    find: "// After a suspension that nobody has noticed,",
    replace: `const { store, newestVersion, lifecycle } = replica;
      replica = { store, newestVersion, lifecycle }; //`,
  },
  {
    ...transactions,
    name: "a node begins attempts that it cannot commit",
    find: "if (!group.isLeader) {",
    replace: "if (group.term < 0) {",
  },
  {
    file: "sharding/router/change_feed.ts",
    name: "a watch is live though nobody has kept what came before it",
    find: "if (this.#hub?.isWatched !== true) this.#missedVersion = this.#newest;",
    replace: "",
    tests: ["tests/sharding/router/change_feed_test.ts"],
  },
  {
    ...steps,
    name: "the commit of a transaction shares its change record with earlier ones",
    find: "    commit.cutRecord();\n    yield* commit.take(effects);",
    replace: "    yield* commit.take(effects);",
    tests: ["tests/sharding/router/router_test.ts"],
  },
  {
    ...steps,
    file: "sharding/shard/commands/locks.ts",
    name: "locks keep a part of the entry that they came in",
    find: "const requestId = attempt.requestId.slice();",
    replace: "const { requestId } = attempt;",
  },
  {
    name: "a second versionstamp moves a key to another shard",
    file: "sharding/shard/model/shard_map.ts",
    find: "withoutStamps(start)",
    replace: "start",
    tests: ["tests/sharding/router/router_test.ts"],
  },
  {
    name: "a new expiry that equals the old one is taken for kept",
    file: "sharding/shard/commands/across.ts",
    find: " && read.has(key)",
    replace: "",
    tests: ["tests/sharding/shard/commands/across_test.ts"],
  },
  {
    name: "an eventual read of all shards looks below a horizon",
    file: "sharding/router/merged_gate.ts",
    find: "largestHorizon(replica.horizons)",
    replace: "0",
    tests: ["tests/sharding/router/router_test.ts"],
  },
  {
    name: "a read with a short timeout ends the closing that others share",
    file: "sharding/router/merged_gate.ts",
    find: "Math.max(gathering.deadlineMs, deadlineMs)",
    replace: "Math.min(gathering.deadlineMs, deadlineMs)",
    tests: ["tests/sharding/router/merged_gate_test.ts"],
  },
  {
    name: "a list waits for shards that have none of its keys",
    file: "sharding/router/merged_gate.ts",
    find: "shardsOf({ reads: keys, range })",
    replace: "shardsOf({ reads: keys })",
    tests: ["tests/sharding/router/merged_gate_test.ts"],
  },
  {
    name: "a key is read above the commit of the transaction that holds it",
    file: "sharding/shard/replica/read_gate.ts",
    find: "replica.locks.writtenAbove(key)",
    replace: "Infinity",
    tests: ["tests/sharding/shard/replica/read_gate_test.ts"],
  },
  {
    name: "watches over shards get a value without its expiry",
    file: "sharding/router/change_feed.ts",
    find: "Math.min(due, dueOf(change))",
    replace: "due",
    tests: ["tests/sharding/router/router_test.ts"],
  },
  {
    name: "a get fails for the locked key of another one",
    file: "sharding/shard/replica/read_gate.ts",
    find: 'failure.code === "contended"',
    replace: "false",
    tests: ["tests/sharding/shard/replica/read_gate_test.ts"],
  },
  {
    name: "a stamped key slips into a locked range",
    file: "sharding/shard/commands/locks.ts",
    find: "key >= start || mayPassStart",
    replace: "key >= start",
    tests: ["tests/sharding/shard/commands/locks_test.ts"],
  },
  {
    name: "key order: a pipeline skips a delayed write",
    file: "sharding/shard/replica/key_queue.ts",
    find: "if (slot.waiter?.write === undefined) return;",
    replace: "if (slot.waiter?.write === undefined) continue;",
    tests: ["tests/sharding/shard/writes/key_order_test.ts"],
  },
  {
    name: "key order: a node without a replica forwards out of turn",
    file: "sharding/router/placed_shard.ts",
    find: "offer.turn?.mayStart() === false",
    replace: "offer.turn?.mayStart() === false && this.#local !== undefined",
    tests: ["tests/sharding/shard/writes/key_order_test.ts"],
  },
  {
    name: "key order: a write is pipelined behind a refused one",
    file: "sharding/shard/replica/log_appender.ts",
    find: "rejectionCount === this.#rejectionCount",
    replace: "true",
    tests: ["tests/sharding/shard/replica/leader_test.ts"],
  },
  {
    name: "key order: a write is pipelined behind a blocked one",
    file: "sharding/shard/replica/log_appender.ts",
    find: "||= !isFinal(result)",
    replace: "||= !result",
    tests: ["tests/sharding/shard/replica/leader_test.ts"],
  },
  {
    name: "a write overtakes one that waits for the disk",
    file: "sharding/shard/replica/leader.ts",
    find: "offer.turn?.mayStart() === false",
    replace: "offer.turn?.mayStart() === false && !this.#config.group.isLeader",
    tests: ["tests/sharding/shard/commands/prefetcher_test.ts"],
  },
];
