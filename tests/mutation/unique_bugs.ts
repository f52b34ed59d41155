/**
 * Bugs that are easy to make in unique indexes.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const claims = "sharding/shard/indexes/claims.ts";
const inClusters = ["tests/sharding/shard/indexes/claims_test.ts"];
const inShard = ["tests/sharding/shard/commands/claim_test.ts"];

/** The table. */
export const uniqueBugs: readonly PlantedBug[] = [
  {
    name: "unique: two holders of one value, as a claim is taken without a look at it",
    file: claims,
    find: "if (owner !== claimant) notes.push(",
    replace: "if (owner === claimant + claimant + role) notes.push(",
    tests: inShard,
  },
  {
    name: "unique: a claim in another shard is never settled",
    file: "sharding/shard/commands/commit.ts",
    find: "if (kind === LockKind.claim) this.#claim(key, envelope, version);",
    replace: "",
    tests: inClusters,
  },
  {
    name: "unique: a claim is not locked",
    file: "sharding/shard/commands/part.ts",
    find: '(check.role === "owner" ? writes : reads).push(',
    replace: '(check.role === "owner" ? [] as string[] : reads).push(',
    tests: inClusters,
  },
  {
    name: "unique: the owner is read without a lock",
    file: "sharding/shard/commands/part.ts",
    find: '(check.role === "owner" ? writes : reads).push(',
    replace: '(check.role === "owner" ? writes : [] as string[]).push(',
    tests: inShard,
  },
  {
    name: "unique: the owner is judged by its value before the commit",
    file: claims,
    find: "this.#claimsAfter(keyOfClaimant(claimant, version))",
    replace: '(role === "rival" ? claimsOf(this.#state.catalog.indexes, claimant.slice(1), ' +
      "this.#before(claimant.slice(1))) : this.#claimsAfter(keyOfClaimant(claimant, version)))",
    tests: inClusters,
  },
  {
    name: "unique: a key that the build has not passed keeps its value unclaimed",
    file: claims,
    find: "before.has(text) && isBuiltFor(index, key)",
    replace: "before.has(text)",
    tests: inShard,
  },
  {
    name: "unique: a number and its text are one value",
    file: "sharding/shard/indexes/unique_values.ts",
    find: " ${typeof value} ${value}`",
    replace: " string ${value}`",
    tests: inShard,
  },
  {
    name: "unique: a revert takes no claim",
    file: "sharding/shard/commands/revert.ts",
    find: "if (unmet) return unmet;",
    replace: "",
    tests: inClusters,
  },
  {
    name: "unique: a stamped key owns its claim under the version of the prepare",
    file: claims,
    find: "claimantOf(key, state.version)",
    replace: "claimantOf(key)",
    tests: inClusters,
  },
  {
    name: "unique: a build passes keys without their claims",
    file: "sharding/shard/maintenance/builder.ts",
    find: "while (takers.length > 0 &&",
    replace: "while (takers.length < 0 &&",
    tests: inClusters,
  },
  {
    name: "unique: a step of a build takes one claim for two keys",
    file: claims,
    find: "isTaken || ",
    replace: "",
    tests: inShard,
  },
  {
    name: "unique: a step of a build uses the claims of an earlier value",
    file: "sharding/shard/indexes/built_values.ts",
    find: "isEqual(known.envelope, envelope)",
    replace: "isEqual(envelope, envelope)",
    tests: inShard,
  },
  {
    name: "unique: a build ends before all shards are through",
    file: "sharding/shard/maintenance/builder.ts",
    find: "joined === undefined || !isAtEnd(joined)",
    replace: "joined === undefined",
    tests: inClusters,
  },
  {
    name: "unique: a build refuses a write",
    file: claims,
    find: "if (index.wholeVersion !== 0) return refusal;",
    replace: "if (index.wholeVersion >= 0) return refusal;",
    tests: inShard,
  },
  {
    name: "unique: a transaction that fails anyway ends a build",
    file: "sharding/shard/commands/part.ts",
    find: "rankOf(left) - rankOf(right)",
    replace: "0 * (rankOf(left) - rankOf(right))",
    tests: inClusters,
  },
  {
    name: "unique: a sweep takes the claim of an owner that has come back",
    file: "sharding/shard/model/claim_plan.ts",
    find: 'claimant !== taker && claimant !== ""',
    replace: 'claimant !== taker && claimant !== "" && taker !== ""',
    tests: ["tests/sharding/shard/maintenance/sweeper_test.ts"],
  },
  {
    name: "unique: the decision of a step of a build is remembered where nobody asks for it",
    file: "sharding/shard/commands/apply.ts",
    find: "? command.attempt.firstKey :",
    replace: "? firstKey(footprint(command)) :",
    tests: inClusters,
  },
  {
    name: "unique: a repeat takes claims before it asks for its answer",
    file: "sharding/shard/replica/foresight.ts",
    find: "!== undefined) return {};",
    replace: "=== null) return {};",
    tests: inClusters,
  },
  {
    name: "unique: a large array keeps its claims though it has changed",
    file: claims,
    find: "Buffer.compare(last.envelope, envelope) === 0",
    replace: "Buffer.compare(envelope, envelope) === 0",
    tests: inClusters,
  },
  {
    name: "unique: a restored folder has no claims",
    file: "sharding/backup/restored_catalog.ts",
    find: "claimsIn(this.#whole,",
    replace: "claimsIn([],",
    tests: ["tests/sharding/backup/restored_catalog_test.ts"],
  },
  {
    name: "unique: strings in a combination run into each other",
    file: "sharding/shard/indexes/unique_values.ts",
    find: "? JSON.stringify(value)",
    replace: "? value",
    tests: ["tests/sharding/shard/indexes/unique_values_test.ts"],
  },
  {
    name: "unique: a build passes a key with too many combinations",
    file: claims,
    find: "index !== undefined && isOversized(index, name)",
    replace: "index !== undefined && false",
    tests: ["tests/sharding/shard/indexes/unique_values_test.ts"],
  },
];
