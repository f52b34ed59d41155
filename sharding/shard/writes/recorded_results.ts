/**
 * Lets the retry of an applied request get its recorded result where a new request would be refused.
 *
 * @module
 */
import type { Command, CommandResult, RequestIdentity, WriteOptions } from "../api/database.ts";
import type { ServingGate } from "../api/serving_gate.ts";
import { footprint } from "../commands/command.ts";
import { firstKey } from "../commands/footprint.ts";
import { withAttachments } from "../leases/attachment.ts";
import { ShardError } from "../model/errors.ts";
import type { StoreValue } from "../model/replica_store.ts";
import { recordedResult, requestMemoryMicros } from "../model/request_memory.ts";
import type { ReplicaView } from "../replica/replica_view.ts";

/** A request whose idempotency record is looked up. */
interface Lookup {
  readonly id: Uint8Array;
  readonly deadlineMs: number;
}

/** Reads idempotency records, each of which is stored with the first key of its command. */
export interface RecordReader {
  remembers(key: string, lookup: Lookup): Promise<boolean>;
  recordOf(key: string, lookup: Lookup): Promise<StoreValue | undefined>;
}

/** Dependencies of {@linkcode RecordedResults}. */
export interface RecordedResultsConfig {
  readonly replica: ReplicaView;
  readonly serving: ServingGate;
}

/** The idempotency records of a database, as its writer consults them. */
export class RecordedResults {
  readonly #config: RecordedResultsConfig;
  readonly #reader: RecordReader;

  constructor(config: RecordedResultsConfig, reader: RecordReader) {
    this.#config = config;
    this.#reader = reader;
  }

  /** Returns whether a request has been applied. Proposing it again then only returns its result. */
  async has(command: Command, { request, deadlineMs }: WriteOptions): Promise<boolean> {
    if (request === undefined) return false;
    return await this.#reader.remembers(recordKeyOf(command), { id: request.id, deadlineMs });
  }

  /** On a standby, returns the result of a request that it applied while it was the primary. */
  async fromBeforeDemotion(
    command: Command,
    { request, deadlineMs }: WriteOptions,
  ): Promise<CommandResult | undefined> {
    const { replica, serving } = this.#config;
    const ageMicros = replica.versionNow - (serving.demotionVersion ?? -Infinity);
    if (request === undefined || ageMicros > requestMemoryMicros) return undefined;
    const key = recordKeyOf(command);
    const stored = await this.#reader.recordOf(key, { id: request.id, deadlineMs });
    return recordedResult(stored, request, replica.closedVersion);
  }

  /** Returns whether a request names another retry scope. It may get its recorded result, but must not be executed. */
  isForeign({ scope }: Pick<RequestIdentity, "scope">): boolean {
    return scope !== undefined && scope !== this.#config.serving.retryScope?.id;
  }

  /** Checks that such a request has a record. @throws {ShardError} `retry_scope_changed`. */
  async checkForeign(key: string, lookup: Lookup): Promise<void> {
    if (await this.#reader.remembers(key, lookup)) return;
    throw this.#config.serving.refusal("write") ?? new ShardError(
      "retry_scope_changed",
      "Cannot write: the request names another retry scope, and this cluster has no record of it; " +
        "another cluster may have applied an earlier attempt",
    );
  }
}

/** Returns the key beside which the record of a command is stored. */
export function recordKeyOf(command: Command): string {
  return firstKey(footprint(withAttachments(command)));
}
