/**
 * Sends the batches of an import. Writes carry an `Idempotency-Key`, so they can be retried after a
 * lost connection. An overloaded server is retried without limit.
 *
 * @module
 */
import { type Clock, SystemClock } from "../../../storage/env/mod.ts";
import { parseExactJson } from "../../formats/exact_json.ts";
import { rolePreference, verbatimPreference } from "../../formats/preferences.ts";
import { roleInType } from "../../queues/formats/role_type.ts";
import { backoffMs, retryAfterOf } from "../support/backoff.ts";
import { CliError } from "../support/cli_error.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { batchBody, type BatchOperation } from "./batch_body.ts";
import { verbatim } from "./import_line.ts";

/** A result of `POST /v1/batch`. */
export interface OperationResult {
  readonly status: number;
  readonly code?: string;
  readonly detail?: string;
  readonly reason?: string;
  readonly retryAfter?: number;
  readonly value?: unknown;
  readonly valueBase64?: string;
  readonly contentType?: string;
  readonly expiresAt?: string | null;
  readonly lease?: string;
  readonly versionstamp?: string;
}

interface Batch {
  readonly id: string;
  readonly operations: readonly BatchOperation[];
  readonly results: OperationResult[];
}

/** Consecutive attempts that may fail without progress, for another reason than overload. */
export const attemptCountMax = 8;

/** Codes after which the same request may succeed later. */
export const passingCodes: ReadonlySet<string> = new Set([
  "unreachable",
  "request_timeout",
  "overloaded",
  "no_leader",
  "repairing",
  "upgrading",
  "contended",
  "stopping",
  "deadline_exceeded",
  "outcome_unknown",
  "disk_full",
  "internal_error",
]);

/** Codes about a single operation. */
const lineCodes: ReadonlySet<string> = new Set([
  "invalid_request",
  "key_too_large",
  "value_too_large",
  "request_too_large",
]);

/** Sends batches to one cluster. */
export class ImportSender {
  readonly #client: ServerCalls;
  readonly #clock: Clock;

  constructor(client: ServerCalls, clock: Clock = new SystemClock()) {
    this.#client = client;
    this.#clock = clock;
  }

  /**
   * Returns the final result of each operation. Retries can reorder operations, so their keys must
   * be distinct. They must be all reads or all writes.
   *
   * @throws {CliError} if retries are exhausted. Some operations may have been applied.
   */
  async send(operations: Batch["operations"]): Promise<OperationResult[]> {
    const batch: Batch = { id: crypto.randomUUID(), operations, results: [] };
    // The preferences of a request apply to all its operations.
    const parts = Map.groupBy(operations.keys(), (index) => preferencesOf(operations[index]));
    for (const indexes of parts.values()) await this.#sendPart(batch, indexes);
    return batch.results;
  }

  async #sendPart(batch: Batch, indexes: readonly number[]): Promise<void> {
    let left = indexes;
    let failedCount = 0;
    for (let attempt = 1; left.length > 0; attempt++) {
      const outcome = await this.#attempt(batch, left);
      if (outcome instanceof CliError && lineCodes.has(outcome.code)) {
        return await this.#split(batch, left, outcome);
      }
      if (!(outcome instanceof CliError)) {
        left.forEach((index, position) => batch.results[index] = outcome[position]);
        const again = left.filter((index, position) =>
          passingCodes.has(outcome[position].code ?? "") ||
          // The operations before it may have filled the response.
          (position > 0 && batch.results[index].code === "request_too_large")
        );
        if (again.length < left.length) [attempt, failedCount] = [1, 0];
        left = again;
        if (left.length === 0) break;
      }
      const failure = outcome instanceof CliError ? outcome : failureOf(outcome);
      const retryAfter = retryAfterOf(failure);
      if (retryAfter !== undefined) {
        failedCount = 0;
        this.#client.noteOverload(failure.message);
      } else if (++failedCount === attemptCountMax) throw failure;
      await this.#clock.sleep(backoffMs(attempt, retryAfter));
    }
  }

  /** One bad operation can fail a whole request. Bisection finds it and applies the others. */
  async #split(batch: Batch, indexes: readonly number[], refusal: CliError): Promise<void> {
    if (indexes.length === 1) {
      batch.results[indexes[0]] = { status: 400, code: refusal.code, detail: refusal.message };
      return;
    }
    const middle = Math.ceil(indexes.length / 2);
    await this.#sendPart(batch, indexes.slice(0, middle));
    await this.#sendPart(batch, indexes.slice(middle));
  }

  async #attempt(batch: Batch, indexes: readonly number[]): Promise<OperationResult[] | CliError> {
    const operations = indexes.map((index) => batch.operations[index]);
    const isRead = operations[0].op === "get";
    const request = {
      method: "POST",
      handlesOverload: true,
      headers: {
        "idempotency-key": `${batch.id}-${indexes.length}-${indexes[0]}`,
        "content-type": "application/json",
        "prefer": preferencesOf(operations[0]),
        "ankylo-timeout": "60s",
      },
      body: batchBody(operations),
    } as const;
    try {
      const response = isRead
        ? parseExactJson(
          await (await this.#client.send("/v1/batch", {
            ...request,
            headers: { "content-type": "application/json", "ankylo-timeout": "60s" },
            isReadOnly: true,
          })).text(),
        )
        : await this.#client.json("/v1/batch", request);
      return (response as { results: OperationResult[] }).results;
    } catch (error) {
      const isKnown = error instanceof CliError &&
        (passingCodes.has(error.code) || lineCodes.has(error.code) ||
          retryAfterOf(error) !== undefined);
      if (isKnown) return error;
      throw error;
    }
  }
}

/** Returns the reason why some operations of a batch have to be sent again. */
function failureOf(results: readonly OperationResult[]): CliError {
  const cause = results.find(({ status }) => status === 429) ??
    results.find(({ code = "" }) => passingCodes.has(code));
  return new CliError("overloaded", `Cannot import: ${cause?.detail}`, { cause });
}

function preferencesOf(operation: Batch["operations"][number]): string {
  const role = rolePreference + roleInType(operation);
  return verbatim in operation ? `${role}, ${verbatimPreference}` : role;
}
