/**
 * Planted bugs of splits and merges.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const twinOf = (file: string) => ({
  file: `${file}.ts`,
  tests: [`tests/${file}_test.ts`],
});
const steps = twinOf("sharding/shard/commands/reshard");
const copy = twinOf("sharding/resharding/shard_copy");
const worker = twinOf("sharding/resharding/resharder");
const set = twinOf("server/node/shard_set");

/** Every one of them. */
export const reshardBugs: readonly PlantedBug[] = [
  {
    ...steps,
    name: "a source cedes for an attempt that was given up",
    find: "if (epoch < lifecycle.epoch) return refused;",
    replace: "",
  },
  {
    ...steps,
    name: "a source reclaims its keys from a later attempt",
    find: "if (epoch > lifecycle.epoch) commit",
    replace: "commit",
  },
  {
    ...steps,
    name: "a target lowers the horizon of requests with its last piece",
    find: "{ ...piece.horizons, requestVersion }",
    replace: "piece.horizons",
  },
  {
    ...steps,
    name: "a source applies a write behind its cede",
    file: "sharding/shard/commands/apply.ts",
    find: "commit.lifecycle.cededAt > 0 &&",
    replace: "false &&",
  },
  {
    ...twinOf("sharding/cluster/state/shards_state"),
    name: "a target takes over though its attempt was replaced",
    find: "(change.epoch ?? state.epoch) !== state.epoch",
    replace: "false",
  },
  {
    ...copy,
    name: "a target gets no remembered requests",
    find: "if (space === lockSpace) return [];",
    replace: "if (space === lockSpace || space === requestSpace) return [];",
  },
  {
    ...copy,
    name: "a target forgets that a range was deleted in its source",
    find: 'key === "" ? targets.map(',
    replace: "false ? targets.map(",
  },
  {
    ...copy,
    name: "a target has the change record of one source of a transaction",
    find: "if (left.key[0] !== changeSpace) return left;",
    replace: "if (left.key[0] !== lockSpace) return left;",
  },
  {
    ...copy,
    name: "a target begins without the horizons of its source",
    find: "sources.map(({ engine }) => engine.applied.horizons)",
    replace: "sources.map(({ engine }) => ({ ...engine.applied.horizons, rules: [] }))",
  },
  {
    ...copy,
    name: "a target does not get the holds of its source",
    file: "sharding/router/merged_replica.ts",
    find: "hold.take(new Map(before.map((replica, shard) => [replica, parts[shard]])));",
    replace: "",
  },
  {
    ...copy,
    name: "a target is restored as if its hashes were those of a new cluster",
    file: "storage/archive/tree_builder.ts",
    find: "found.isResharded !== true && ",
    replace: "",
  },
  {
    ...copy,
    name: "a target lacks the last round",
    find: "await this.#round(Infinity);",
    replace: "",
  },
  {
    ...steps,
    name: "a target takes pieces of an attempt that was given up",
    find: "pieceCount: piece.number, place",
    replace: 'pieceCount: piece.step === "open" ? lifecycle.pieceCount : piece.number, place',
  },
  {
    ...worker,
    name: "an attempt goes on within a key",
    file: "sharding/resharding/piece_feed.ts",
    find: "isNext ? this.span &&",
    replace: "true ? this.span &&",
  },
  {
    ...worker,
    name: "an attempt goes on behind the first key that a target lacks",
    file: copy.file,
    find: "entry.key < start) continue;",
    replace: "entry.key <= start) continue;",
  },
  {
    ...worker,
    name: "an attempt goes on at the first key",
    file: copy.file,
    find: "? undefined : place.start);",
    replace: '? undefined : "");',
  },
  {
    ...twinOf("server/node/admin/keeper"),
    file: "server/node/admin/membership_plan.ts",
    name: "a replica goes before the one that stays was read",
    find: " || placed.isUnread) return true;",
    replace: ") return true;",
  },
  {
    ...twinOf("server/node/admin/keeper"),
    name: "no move reads the replica that stays",
    file: "server/node/shard.ts",
    find: "scrub: (signal) => engine.scrub(signal),",
    replace: "scrub: () => Promise.resolve(),",
  },
  {
    name: "a shard without an oracle shows values that have expired",
    file: "sharding/shard/reads/point_reader.ts",
    tests: ["tests/sharding/router/placed_reads_test.ts"],
    find: "expiry + lateMicros < versionNowOf(this.#config.replica)",
    replace: "expiry + lateMicros < 0",
  },
  {
    ...twinOf("sharding/resharding/copy_throttle"),
    name: "a split lets its writers outpace the copy",
    find: "this.#creditBytes -= writtenBytes;",
    replace: "this.#creditBytes -= 0;",
  },
  {
    ...twinOf("server/requests/admission/resharding_grace"),
    name: "a split extends a timeout that the client has chosen",
    find: "nowMs >= this.#untilMs || hasDefaultTimeout !== true",
    replace: "nowMs >= this.#untilMs",
  },
  {
    ...worker,
    name: "a source stays ceded after a cancel",
    find: "if (!isLeft || !group.isLeader) continue;",
    replace: "if (isLeft || !isLeft) continue;",
  },
  {
    ...set,
    name: "a source answers reads after it has ceded",
    file: "sharding/shard/replica/leadership.ts",
    find: "return replica.lifecycle.cededAt > 0;",
    replace: "return false;",
  },
  {
    ...set,
    name: "a target serves on a node before it is whole there",
    find: "if (holdsData && !added.every(({ replica }) => replica.lifecycle.isWhole)) return;",
    replace: "",
  },
  {
    ...set,
    name: "a target is led by a node on which it does not serve",
    file: "server/node/admin/keeper_decision.ts",
    find: "leaveUnservedShard(facts) ??",
    replace: "",
  },
  {
    ...twinOf("sharding/router/transactions"),
    file: "sharding/router/outcomes.ts",
    name: "a source denies the attempts of its targets",
    find: "homeId > group.groupId",
    replace: "homeId < 0",
  },
  {
    name: "a source comes back into the log behind its removal",
    ...twinOf("consensus/log/retention"),
    find: "while (removal() !== undefined) await removal();",
    replace: "",
  },
];
