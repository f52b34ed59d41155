/**
 * Mutants of the rounds of contended transactions. Most are the mistakes of `tests/models/shards/rounds.ts`.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const commands = {
  file: "sharding/shard/commands/round.ts",
  tests: ["tests/sharding/shard/commands/round_test.ts"],
};
const contention = { tests: ["tests/sim/cluster/contention_test.ts"] };
const swaps = { file: "sharding/router/swaps.ts", tests: ["tests/sharding/router/swaps_test.ts"] };

/** Every one of them. */
export const roundBugs: readonly PlantedBug[] = [
  {
    ...commands,
    name: "a member commits on the write of one that did not",
    find: "needs.every((need) => committed.has(need))",
    replace: "needs.length >= 0",
  },
  {
    ...commands,
    name: "a member reports its failed checks although some were not evaluated",
    find: "places.checks.length > 0",
    replace: "places.checks.length < 0",
  },
  {
    ...commands,
    name: "a member stores the provisional version of a key as its creation",
    find: "countersOf(envelope)?.createdAt === 0",
    replace: "countersOf(envelope)?.createdAt === -1",
  },
  {
    ...commands,
    name: "a member is decided after a later one",
    find: "if (index >= command.index) return undefined;",
    replace: "",
  },
  {
    ...commands,
    name: "a member's numbers do not count towards the size of its result",
    find: "sizeBytes += number.length;",
    replace: "sizeBytes += 0;",
  },
  {
    ...contention,
    file: "sharding/router/rounds.ts",
    name: "a round waits for a stuck lock until its deadline",
    find: "!isPatient && members.length",
    replace: "isPatient || members.length",
    // A second guard ends the wait once the lock is known to be in doubt.
    more: [{
      file: "sharding/shard/replica/proposer.ts",
      find: "locks.isBlockedInDoubt(touched, replica.versionNow)",
      replace: "false",
    }],
    filter: "stuck lock",
  },
  {
    ...commands,
    name: "a member does not see the writes of earlier ones",
    find: "overlay.add(index, keys);",
    replace: "",
  },
  {
    ...commands,
    name: "a member's read has a provisional version",
    find: "withVersions(answer.result, preparedAt, committed)",
    replace: "answer.result",
  },
  {
    ...commands,
    name: "a member keeps a provisional expiry",
    find: "if (keepsExpiry || showsExpiry",
    replace: "if (showsExpiry",
  },
  {
    ...commands,
    name: "a member commits after a value that it has read has expired",
    find: "if (version >= answer.validUntil) return deferred;",
    replace: "",
  },
  {
    ...commands,
    name: "a round prepares a request that has a record",
    find: "const isRepeat = request !== undefined &&",
    replace: "const isRepeat = request === null &&",
  },
  {
    ...commands,
    name: "a settle does not record the request of a member",
    find: "memory.remember(recordKeyOf(request), request, { version, result, isLate: true });",
    replace: "",
  },
  {
    ...commands,
    name: "a decision does not record the request of a member",
    find: "if (request !== undefined) memory.remember(recordKeyOf(request), request, answer);",
    replace: "",
  },
  {
    ...commands,
    file: "sharding/shard/commands/apply.ts",
    name: "a failure is recorded while a round holds the request",
    find: "locks.holdsRequest(request)",
    replace: "false",
  },
  {
    ...commands,
    name: "a round that is prepared again after its commit is written again",
    find: " && decision.version > found.attempt.version",
    replace: "",
  },
  {
    ...contention,
    file: "sharding/router/round_queue.ts",
    name: "each round has one member",
    find: "members.length < memberCountMax",
    replace: "members.length < 1",
    filter: "Transfers among",
  },
  {
    ...contention,
    file: "sharding/router/failed_checks.ts",
    name: "a transaction whose check has failed waits for locks",
    find: "found.version > (version ?? 0)",
    replace: "false",
    filter: "check has failed",
  },
  {
    ...swaps,
    name: "a repeated request loses its swap to itself",
    find: "(this.#winners.get(swap) ?? own) !== own",
    replace: "this.#winners.has(swap)",
  },
  {
    ...swaps,
    name: "a lost swap with an idempotency key is not recorded",
    find: " || !isDrawn(plan.request)",
    replace: "",
  },
  {
    ...contention,
    file: "sharding/router/round_queue.ts",
    name: "all rivals for a swap are prepared",
    find: "this.#waitsForRival(member)",
    replace: "false",
    filter: "losers of a swap",
  },
  {
    ...contention,
    file: "sharding/router/outcomes.ts",
    name: "a round whose settle is lost counts as aborted",
    find: 'kind: "settle_round", round: name, decisions }',
    replace: 'kind: "settle_round", round: name, decisions: [] }',
    filter: "settles are lost",
  },
  {
    ...contention,
    file: "sharding/router/round_queue.ts",
    name: "rounds that wait for a lost shard keep others from starting",
    find: "const runningMsMax = 250;",
    replace: "const runningMsMax = 25_000;",
    // A second guard keeps transactions out of rounds once their shard is known to be lost.
    more: [{
      file: "sharding/router/shard_probes.ts",
      find: "else reject(unresponsive());",
      replace: "",
    }, {
      file: "sharding/router/shard_probes.ts",
      find: "if (isLeaderless || this.#suspects.has(group)) return shards[shard];",
      replace: "",
    }],
    filter: "A lost shard",
  },
];
