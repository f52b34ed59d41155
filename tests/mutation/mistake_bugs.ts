/**
 * The mistakes of the model of shards (`tests/models/shards/`), planted in the code. Dense runs of whole nodes have to
 * catch each by themselves: by what clients are told, or by an invariant that ends a node.
 *
 * `scan_at_settled` and `scan_at_first` are left to unit tests: unlike in the model, a single-shard
 * list gets an oracle version, so no client can observe them. `decision_by_request` and
 * `moved_under_lock` each change two places, because the code has two guards.
 *
 * @module
 */
import type { Mistake } from "../models/shards/scenario.ts";
import type { DenseKindName } from "../sim/cluster/dense/dense_kinds.ts";
import type { Change, PlantedBug } from "./mutant_runner.ts";
import { shardBugs } from "./shard_bugs.ts";

/** A mistake in the code, and the kind of run that shows it, or the narrow test if no client can meet it. */
interface Planting extends Change, Pick<PlantedBug, "more"> {
  readonly shownBy: DenseKindName | { readonly test: string };
}

const versions = "sharding/shard/replica/given_versions.ts";
const gate = "sharding/shard/replica/read_gate.ts";
const leader = "sharding/shard/replica/proposer.ts";
const transactions = "sharding/router/transactions.ts";
const outcomes = "sharding/router/outcomes.ts";
const memory = "sharding/shard/model/request_memory.ts";
const draw = "const base = this.#oracle.draw(count, { above: this.#last });";

/** Returns the change of a bug that a narrow test catches too. */
function changeOf(name: string): Change {
  const bug = shardBugs.find((other) => other.name === name);
  if (bug === undefined) throw new Error(`Cannot find the planted bug "${name}"`);
  return bug;
}

/** Each mistake of the model. */
export const plantings: Readonly<Record<Mistake, Planting>> = {
  own_clocks: {
    file: versions,
    find: draw,
    replace: "const base = this.now() + 1;",
    // As a shard alone does, it stays above what it has closed as a follower.
    more: [{
      file: "sharding/shard/replica/replica_versions.ts",
      find: "startAbove(Math.max(reserved,",
      replace: "startAbove(Math.max(this.#closed, reserved,",
    }],
    shownBy: "changing oracles",
  },
  oracle_starts_low: {
    ...changeOf("a new oracle begins below the window of the one before"),
    shownBy: "changing oracles",
  },
  oracle_serves_on: {
    ...changeOf("an oracle answers after its lease"),
    shownBy: "oracles that miss their end",
  },
  drawn_ahead: {
    file: versions,
    find: draw,
    replace: `const keep = (first) => (this.spareEnd = first + count + 4, first);
      const hasSpare = this.#last + count < this.spareEnd;
      const drawn = hasSpare ? undefined : this.#oracle.draw(count + 4, { above: this.#last });
      const base = hasSpare ? this.#last + 1 : drawn.then?.(keep) ?? keep(drawn);`,
    shownBy: "slow messages",
  },
  get_ignores_pipe: {
    ...changeOf("a get does not wait for a write of its key that is on its way"),
    shownBy: "slow shards",
  },
  get_ignores_lock: {
    ...changeOf("a get does not wait for a transaction that holds its key"),
    shownBy: "slow messages",
  },
  get_at_settled: {
    file: gate,
    find: "return isLocked ? replica.closedVersion : replica.newestVersion;",
    replace: "return replica.closedVersion;",
    shownBy: "slow messages",
  },
  // No client meets these two: unlike in the model, a list in one shard gets a version of the oracle too.
  scan_at_settled: {
    ...changeOf("a list in one shard does not wait for transactions that hold keys there"),
    shownBy: { test: "tests/sharding/shard/replica/leader_test.ts" },
  },
  scan_at_first: {
    file: gate,
    find: 'await calls.retry(confirm, { deadlineMs, effect: "read" });',
    replace: `const first = group.isLeader ? this.#config.replica.newestVersion : Infinity;
      await calls.retry(confirm, { deadlineMs, effect: "read" });
      if (key === undefined && first <= this.#config.replica.closedVersion) return first;`,
    shownBy: { test: "tests/sharding/shard/replica/read_gate_test.ts" },
  },
  list_ignores_pipe: {
    ...changeOf("a version is closed before all is decided that was on its way"),
    shownBy: "slow messages",
  },
  list_ignores_lock: {
    file: "sharding/shard/replica/replica_versions.ts",
    find: "Math.min(this.newest, this.#oldestLocked() - 1);",
    replace: "this.newest;",
    shownBy: "slow messages",
  },
  closed_by_deposed: {
    ...changeOf("a leader closes a version though another one has led meanwhile"),
    shownBy: "changing leaders",
  },
  time_runs_back: {
    ...changeOf("a new leader answers before it has applied a version of its own term"),
    // It shows only if versions jump ahead of the time, so the new oracle neither waits nor reads the handover note.
    more: [{
      file: "sharding/cluster/oracle.ts",
      find: "{ reserved, windowMsMax, elapsedMs }) > 0) return false;",
      replace: "{ reserved, windowMsMax, elapsedMs }) < 0) return false;",
    }, {
      file: "sharding/cluster/oracle.ts",
      find: "Math.min(this.#inheritance.reserved, inheritedNote);",
      replace: "this.#inheritance.reserved;",
    }],
    shownBy: "values that expire",
  },
  first_attempt_waits: {
    ...changeOf("a first attempt waits for keys that others hold"),
    shownBy: "slow messages",
  },
  home_not_locked: {
    file: transactions,
    find: "for (const shard of shards) {",
    // A decision never waits. So it waits for its home just before.
    replace: "for (const shard of [...others, home]) {",
    shownBy: "slow messages",
  },
  order_of_keys: {
    ...changeOf("an ordered attempt goes by the order of its keys"),
    shownBy: "slow messages",
  },
  decision_lines_up: {
    file: leader,
    find:
      "if (group.isLeader && group.term === term) return await this.#append(proposal, deadlineMs);",
    replace: `const again = () => this.decide(proposal, { term, deadlineMs });
      if (!this.#lockQueue.isFree(proposal.touched)) return whenUnlocked(this.#config, deadlineMs).then(again);
      if (group.isLeader && group.term === term) return await this.#append(proposal, deadlineMs);`,
    shownBy: "slow messages",
  },
  decided_early: {
    file: transactions,
    find: "const ends = await Promise.allSettled(others.map(prepareInTurn));",
    // It needs no answer from a part that only writes.
    replace: `const ends = await Promise.allSettled(others.map((shard) => {
        const { checks, reads } = parts.get(shard).places;
        if (checks.length + reads.length > 0) return prepare(shard);
        this.#prepareOne(running, shard, false).catch(() => {});
        const result = { outcome: "committed", version: 1, deletedCount: 0, reads: [] };
        prepared.set(shard, { outcome: "prepared", result, validUntil: Infinity });
      }));`,
    shownBy: "slow messages",
  },
  committed_as_prepared: {
    ...changeOf("a transaction stands at the version of its prepare in other shards"),
    shownBy: "slow messages",
  },
  no_read_locks: {
    ...changeOf("keys that a transaction has only read are not locked"),
    shownBy: "slow messages",
  },
  no_valid_until: {
    ...changeOf("a transaction commits though what it has read elsewhere has expired"),
    shownBy: "slow messages",
  },
  attempt_reused: {
    file: transactions,
    find: "const name = drawName(",
    replace: "const name = plan.name ??= drawName(",
    shownBy: "slow messages",
  },
  later_term: {
    ...changeOf("a coordinator that is elected again goes on with its attempt"),
    shownBy: "leaders that come back",
  },
  outcome_by_deposed: {
    file: outcomes,
    find: "await group.confirmByQuorum({ deadlineMs });",
    replace: "",
    shownBy: "leaders that miss their end",
  },
  lock_left: {
    ...changeOf("nobody asks what became of a lock"),
    shownBy: "lost nodes",
  },
  settled_by_guess: {
    file: outcomes,
    find: "const settling = this.#settleOrphan(shard, { name, firstKey, requestId }, onAnswer);",
    replace:
      "const settling = this.#settle(shard, { kind: 'settle', name: attempt.name, version: never });",
    shownBy: "late steps",
  },
  running_forgotten: {
    ...changeOf("a leader that is asked for the outcome forgets what it runs"),
    shownBy: "late steps",
  },
  runs_by_request: {
    file: outcomes,
    find: "if (this.#running.has(attempt)) return undefined;",
    replace:
      `const isOfRequest = (other) => other === attempt || this.requests?.get(other) === requestId;
      if ([...this.#running].some(isOfRequest)) return undefined;`,
    more: [{
      file: transactions,
      find: "this.#outcomes.begin(name);",
      replace: `this.#outcomes.begin(name);
        (this.#outcomes.requests ??= new Map()).set(name, plan.request.id.toHex());`,
    }],
    shownBy: "lost nodes",
  },
  decision_dropped: {
    ...changeOf("a decision is forgotten before all shards have settled it"),
    shownBy: "a long stop",
  },
  decision_by_request: {
    file: memory,
    find: "if (record.attempt !== attempt) continue;",
    replace: "",
    // Alone it does no harm: the other attempt has prepared behind the commit, and so writes nothing.
    more: [changeOf("keys that are held behind the commit get its values once more")],
    shownBy: "late steps",
  },
  refused_at_once: {
    file: transactions,
    find: 'decided = "outcome" in answers ? answers : await this.#decide(running, answers);',
    replace: `const failed = answers.answers?.find(({ result }) => result.outcome !== "committed");
      if (failed !== undefined) decided = { outcome: "decided", result: failed.result };
      else decided = "outcome" in answers ? answers : await this.#decide(running, answers);`,
    shownBy: "slow messages",
  },
  refusal_settles: {
    file: memory,
    find: 'return result.outcome === "committed" ? result.version : undefined;',
    replace: "return at;",
    more: [{
      file: memory,
      find: "const { kind, source,",
      replace: "const { version: at, kind, source,",
    }],
    shownBy: "late steps",
  },
  moved_under_lock: {
    file: "sharding/shard/commands/reshard.ts",
    find: "if (commit.locks.size > 0) return blocked;",
    replace: "",
    // The leader looks at the locks too, before it proposes.
    more: [{
      file: "sharding/shard/commands/reshard.ts",
      find: '"cede" ? everything : nothing',
      replace: '"cede" ? nothing : nothing',
    }],
    shownBy: "splits and merges",
  },
  waits_for_move: {
    file: leader,
    find: "if (isStep) return result;\n          throw this.#blockedError();",
    replace: "if (!isStep) throw this.#blockedError();",
    shownBy: "splits and merges",
  },
};

/** Every one of them. */
export const mistakeBugs: readonly PlantedBug[] = Object.entries(plantings).map((
  [mistake, { file, find, replace, more, shownBy }],
) => ({
  name: `mistake of the model: ${mistake}`,
  file,
  find,
  replace,
  more,
  ...typeof shownBy === "string"
    ? { tests: ["tests/sim/cluster/dense/simulate_dense_test.ts"], filter: shownBy }
    : { tests: [shownBy.test] },
}));
