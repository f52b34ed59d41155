/**
 * Mutants that only show in a brief intermediate state: between a read and its commit, behind a fence, while a lease
 * is closed, or after the last full piece of a file. A scripted test detects each, whatever the seed.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const etcdRaces = ["tests/sim/cluster/etcd/races_test.ts"];
const closedLeases = ["tests/sim/cluster/leases/closed_lease_test.ts"];

/** The mutants. */
export const boundaryBugs: readonly PlantedBug[] = [
  {
    name: "boundary: an etcd compare of an empty range adds no range check",
    file: "server/api/etcd/txn.ts",
    find: "this.checks.push({ range: span,",
    replace: "if (await this.#snapshot.count(span) > 0) this.checks.push({ range: span,",
    tests: etcdRaces,
    filter: "between its reads and its commit",
  },
  {
    name: "boundary: an etcd progress report lies below events already sent",
    file: "server/api/etcd/watch.ts",
    find: "Math.max(current, this.#sentRevision)",
    replace: "current",
    tests: etcdRaces,
    filter: "progress report",
  },
  {
    name: "boundary: a shared take gives all workers the first one's duration",
    file: "server/queues/line.ts",
    find: "first.heldMicros !== taker.heldMicros",
    replace: "false",
    tests: ["tests/sim/cluster/queue_sharing_test.ts"],
    filter: "each worker's duration",
  },
  {
    name: "boundary: a fenced write accepts a closed lease",
    file: "sharding/shard/commands/check.ts",
    find: "!(found && isOpenLeaseRecord(found.bytes))",
    replace: "found === undefined",
    tests: closedLeases,
    filter: "refuses every use",
  },
  {
    name: "boundary: a member of a round is decided behind a write fence",
    file: "sharding/shard/commands/round.ts",
    find: "code: 0x86,\n  policy: { ...policies.write,",
    replace: "code: 0x86,\n  policy: { ...policies.write, runsWhenFenced: true,",
    tests: ["tests/sharding/shard/commands/fenced_commands_test.ts"],
    filter: "A fenced shard blocks",
  },
  {
    name: "boundary: the removal of a lease has no guard against a reused ID",
    file: "sharding/shard/leases/members.ts",
    find: "[...guards, ...ends, ...releases]",
    replace: "[...ends, ...releases]",
    tests: closedLeases,
    filter: "spares the next lease",
  },
  {
    name: "boundary: a snapshot by one call does not close its version",
    file: "sharding/shard/replica/read_gate.ts",
    find: "await this.#reachBy(response, { version, place: request.place }, options);",
    replace: "await this.#take(response, request.place, options);",
    tests: ["tests/sharding/shard/replica/read_gate_test.ts"],
    filter: "ReadGate.snapshot()",
  },
  {
    name: "boundary: a table that was synced in pieces skips its last sync",
    file: "storage/sstable/sstable_writer.ts",
    find: "if (!this.#isTemporary) {",
    replace: "if (!this.#isTemporary && this.#syncedBytes === 0) {",
    tests: ["tests/sim/crashes/piecewise_syncs_test.ts"],
    filter: "survives a power loss",
  },
];
