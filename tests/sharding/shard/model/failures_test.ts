import { deepEqual, equal, throws } from "node:assert/strict";
import {
  ConsensusError,
  type ConsensusErrorCode,
  PeerCallError,
} from "../../../../consensus/mod.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import {
  checkDeadline,
  toCallError,
  toShardError,
} from "../../../../sharding/shard/model/failures.ts";
import { DiskError, MalformedBytesError, UnknownFormatError } from "../../../../storage/env/mod.ts";
import { StorageError, type StorageErrorCode } from "../../../../storage/model/errors.ts";

const consensus: [ConsensusErrorCode, string][] = [
  ["not_leader", "no_leader"],
  ["overloaded", "overloaded"],
  ["disk_full", "disk_full"],
  ["machine_failed", "storage_failed"],
  ["proposal_too_large", "request_too_large"],
  ["deadline_exceeded", "deadline_exceeded"],
  ["outcome_unknown", "outcome_unknown"],
  ["stopped", "stopped"],
  ["corruption", "storage_failed"],
  ["lost_entries", "storage_failed"],
  ["unsupported_format", "storage_failed"],
];
for (const [code, want] of consensus) {
  Deno.test(`toShardError() says ${want} for ${code} of consensus`, () => {
    const error = toShardError(new ConsensusError(code, "Cannot do it: so"));
    equal(error instanceof ShardError && error.code, want);
    equal(error instanceof ShardError && error.message, "Cannot do it: so");
  });
}

const storage: [StorageErrorCode, string][] = [
  ["key_missing", "storage_failed"],
  ["disk_full", "disk_full"],
  ["io", "storage_failed"],
  ["sync_failed", "storage_failed"],
  ["corruption", "storage_failed"],
  ["version_vacuumed", "version_vacuumed"],
  ["closed", "stopped"],
];
for (const [code, want] of storage) {
  Deno.test(`toShardError() says ${want} for ${code} of storage`, () => {
    const error = toShardError(new StorageError(code, "Cannot do it: so"));
    equal(error instanceof ShardError && error.code, want);
  });
}

Deno.test("toShardError() hands on the oldest version that could have been read", () => {
  const error = toShardError(new StorageError("version_vacuumed", "Cannot", { oldestVersion: 9 }));
  equal(error instanceof ShardError && error.oldestVersion, 9);
});

Deno.test("toShardError() tells a full disk from a failing one", () => {
  const codeOf = (error: unknown) => error instanceof ShardError && error.code;
  equal(codeOf(toShardError(new DiskError("disk_full", "Cannot write"))), "disk_full");
  equal(codeOf(toShardError(new DiskError("io", "Cannot read"))), "storage_failed");
});

Deno.test("toShardError() leaves what is none of the world's failures as it is", () => {
  const own = new ShardError("no_leader", "Cannot");
  equal(toShardError(own), own);
  const bug = new TypeError("x is undefined");
  equal(toShardError(bug), bug);
});

/** A handler throws, a code travels, and the caller throws. */
const travels: readonly [Error, string, string][] = [
  [new ConsensusError("not_leader", "No"), "not_leader", "no_leader"],
  [new ConsensusError("proposal_dropped", "No"), "not_leader", "no_leader"],
  [new ConsensusError("stopped", "No"), "not_leader", "no_leader"],
  [new ShardError("repairing", "No"), "not_leader", "no_leader"],
  [new ConsensusError("machine_failed", "No"), "storage_failed", "storage_failed"],
  [new StorageError("corruption", "No"), "storage_failed", "storage_failed"],
  [new ConsensusError("outcome_unknown", "No"), "outcome_unknown", "outcome_unknown"],
  [new ConsensusError("refused", "No"), "refused", "refused"],
  [new PeerCallError("refused", "No"), "refused", "refused"],
  [new MalformedBytesError("No"), "invalid", "invalid"],
  [new UnknownFormatError("No"), "storage_failed", "storage_failed"],
  [new PeerCallError("of_a_later_version", "No"), "of_a_later_version", "outcome_unknown"],
];
for (const [failure, code, want] of travels) {
  const { name } = failure;
  Deno.test(`${name} ${"code" in failure ? failure.code : ""} travels as ${code}, and comes as ${want}`, () => {
    const sent = toCallError(failure) as PeerCallError;
    deepEqual([sent.name, sent.code, sent.message], ["PeerCallError", code, "No"]);
    const received = toShardError(sent) as ShardError;
    deepEqual([received.code, received.message], [want, "No"]);
  });
}

Deno.test("toCallError() carries the oldest version, and leaves bugs as they are", () => {
  const failure = new ShardError("version_vacuumed", "No", { oldestVersion: 9 });
  const received = toShardError(toCallError(failure)) as ShardError;
  equal(received.oldestVersion, 9);
  const bug = new TypeError("x is undefined");
  equal(toCallError(bug), bug);
});

Deno.test("checkDeadline() throws once the deadline has passed", () => {
  checkDeadline(10, 10);
  throws(() => checkDeadline(10.5, 10), { code: "deadline_exceeded" });
});
