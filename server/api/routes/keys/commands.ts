/**
 * Commands that requests run: how a request is remembered by its `Idempotency-Key`, and what each
 * outcome means to the client.
 *
 * A request is remembered under an id made of the token's id, the client's key and its scope: the
 * method, the path and, for transactions and batches, the first key. The fingerprint covers everything
 * that can change its effect. Each part is hashed after its length, so that no two requests run
 * together.
 *
 * @module
 */
import { createHash } from "node:crypto";
import {
  type Command,
  type CommandResult,
  type Declaration,
  isLeaseRefusal,
  type RequestIdentity,
} from "../../../node/mod.ts";
import {
  finishSteps,
  latin1Bytes,
  readValidJson,
  type Steps,
} from "../../../../storage/env/mod.ts";
import { submit, type SubmitOptions } from "../../../requests/access/gate.ts";
import { type ProblemCode, type ProblemDetails, RequestError } from "../../../formats/errors.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { requestedScope } from "../../../requests/exchange/retry_scope.ts";
import { keyDetails, keyShown, keyText } from "../../../formats/keys.ts";
import { patchProblem } from "../../../formats/patch_problems.ts";
import { oldestDetails, versionstampText } from "../../../formats/times.ts";
import { leaseRefusal } from "../../../formats/leases.ts";
import { isValueRefusal, valueRefusal } from "../../../formats/value_refusals.ts";
import { valueSizeAdvice } from "../../../formats/limits.ts";

/** Parts of a request that decide whether it is the same as an earlier one. */
export interface RememberedParts {
  readonly scope: readonly string[];
  readonly content: readonly string[];
  readonly body?: Uint8Array;
}

type Committed = Extract<CommandResult, { outcome: "committed" }>;

const idempotencyKeyPattern = /^[\x20-\x7e]{1,255}$/;
const lenientDecoder = new TextDecoder();
const identitySizeBytes = 16;
const hashedBytesPerStep = 1_048_576;

/**
 * Runs a command for a request.
 *
 * @param options.key Key that the request is about, for the error.
 * @throws {RequestError} if the command was not applied.
 */
export function runCommand(
  exchange: Exchange,
  command: Command,
  options: Pick<SubmitOptions, "request" | "label" | "roleOf" | "isVerbatim" | "refusal"> & {
    readonly key?: string;
  } = {},
): Promise<Committed> {
  return submit(exchange, command, options).then((result) =>
    committedOf(exchange, command, result, options.key)
  );
}

/** Records the result of a command in the session. @throws {RequestError} if it was not applied. */
export function committedOf(
  exchange: Exchange,
  command: Command,
  result: CommandResult,
  key?: string,
): Committed {
  if (result.outcome !== "committed") throw refusalOf(result, { key, command });
  exchange.sawVersion(result.version, command);
  if (command.kind === "delete_range") exchange.usage.wroteKeys(result.deletedCount);
  return result;
}

/** Changes the catalog for a request. @throws {RequestError} if that was refused. */
export function runDeclaration(
  exchange: Exchange,
  declaration: Declaration,
  request?: RequestIdentity,
): Promise<Committed> {
  return runCommand(exchange, { kind: "declare", declaration }, { request });
}

/**
 * Returns the identity of a request; `undefined` without an `Idempotency-Key`.
 *
 * @throws {RequestError} `invalid_request` for a key out of its bounds.
 */
export function identityOf(
  exchange: Pick<Exchange, "header" | "caller">,
  parts: () => RememberedParts,
): RequestIdentity | undefined {
  // Most requests have none, and need no generator.
  if (exchange.header("idempotency-key") === null) return undefined;
  return finishSteps(identityInSteps(exchange, parts));
}

/** As `identityOf`, for a body that may be large. */
export function* identityInSteps(
  exchange: Pick<Exchange, "header" | "caller">,
  parts: () => RememberedParts,
): Steps<RequestIdentity | undefined> {
  const idempotencyKey = exchange.header("idempotency-key");
  if (idempotencyKey === null) return undefined;
  if (!idempotencyKeyPattern.test(idempotencyKey)) {
    throw new RequestError(
      "invalid_request",
      "Cannot use the Idempotency-Key: it must be 1 to 255 printable ASCII characters",
      { header: "Idempotency-Key" },
    );
  }
  const { scope, content, body } = parts();
  const retryScope = requestedScope(exchange);
  return {
    id: yield* digest([exchange.caller.id, idempotencyKey, ...scope]),
    fingerprint: yield* digest(content, body),
    ...retryScope !== undefined && { scope: retryScope },
  };
}

const noBytes = new Uint8Array(0);

function* digest(
  texts: readonly string[],
  body: Uint8Array = noBytes,
): Steps<Uint8Array> {
  // Each update is a call into the runtime, which costs more than hashing a short text.
  let joined = "";
  for (const text of texts) joined += `${text.length}:${text}`;
  const hash = createHash("sha256").update(joined, "utf8");
  for (; body.length > hashedBytesPerStep; body = body.subarray(hashedBytesPerStep)) {
    hash.update(body.subarray(0, hashedBytesPerStep));
    yield;
  }
  if (body.length > 0) hash.update(body);
  // A binary digest, and a view of it, would each allocate a buffer outside the heap.
  const hex = hash.digest("hex");
  const digitAt = (at: number): number => hex.charCodeAt(at) - (hex[at] <= "9" ? 48 : 87);
  const bytes = new Uint8Array(identitySizeBytes);
  for (let at = 0; at < bytes.length; at++) bytes[at] = 16 * digitAt(2 * at) + digitAt(2 * at + 1);
  return bytes;
}

/** Returns the error for a command that was not applied. */
export function refusalOf(
  result: Exclude<CommandResult, Committed>,
  { key, command }: { readonly key?: string; readonly command?: Command } = {},
): RequestError {
  const refusal = (code: ProblemCode, message: string, details?: ProblemDetails) =>
    new RequestError(code, message, details);
  switch (result.outcome) {
    case "condition_failed": {
      const versionstamp = result.current === undefined ? null : versionstampText(result.current);
      const found = versionstamp === null
        ? "the key has no value"
        : `the newest version is ${versionstamp}`;
      const named = key === undefined ? {} : keyDetails(key);
      return refusal("precondition_failed", `Cannot write: ${found}`, { ...named, versionstamp });
    }
    case "check_failed": {
      const { failedChecks } = result;
      const message = `Cannot commit: ${failedChecks.length} of the checks failed`;
      return refusal("check_failed", message, { ok: false, failedChecks });
    }
    case "invalid": {
      // The reason is replicated, so it stays as older releases compute it.
      const advice = adviceFor(result.reason);
      const message = `Cannot apply a mutation: ${result.reason}${advice}`;
      return refusal("invalid_request", message, keyDetails(result.key));
    }
    case "patch_failed":
      return patchProblem(result);
    case "value_too_large": {
      const message =
        `Cannot apply a mutation: the value would exceed the size limit; ${valueSizeAdvice}`;
      return refusal("value_too_large", message, keyDetails(result.key));
    }
    case "too_many_keys": {
      const message = `Cannot delete the range: it has more than ${result.limit} keys`;
      return refusal("invalid_request", message, { limit: result.limit });
    }
    case "version_vacuumed": {
      const message = "Cannot revert: the version has been vacuumed";
      return refusal("version_vacuumed", message, oldestDetails(result.oldestVersion));
    }
    case "no_value": {
      if (command?.kind === "resolve") {
        return refusal("not_found", "The conflict does not exist or is already resolved");
      }
      const message = "Cannot revert: the key had no value at that version";
      return refusal("key_not_found", message, keyDetails(result.key));
    }
    case "not_unique": {
      const field = keyText(result.field);
      // Empty for a key that the client may not read.
      const isNamed = result.key !== "";
      const other = isNamed ? keyShown(result.key) : "another key";
      // A key segment need not be UTF-8.
      const json = result.values && lenientDecoder.decode(latin1Bytes(result.values));
      const same = json === undefined ? field : `(${field}) = (${json.slice(1, -1)})`;
      return refusal("not_unique", `Cannot write: ${other} has the same ${same}, which is unique`, {
        ...isNamed && keyDetails(result.key),
        field,
        ...json !== undefined && { values: readValidJson(json, String) },
      });
    }
    case "refused":
      return refusalByState(result);
    case "too_many_rules": {
      const message = tooManyText(result.limit, command);
      return refusal("invalid_request", message, { limit: result.limit });
    }
    case "request_mismatch":
      return refusal(
        "idempotency_mismatch",
        "The Idempotency-Key was already used for a different request",
      );
  }
}

function refusalByState(
  { reason, key, home, url, lease }: Extract<CommandResult, { outcome: "refused" }>,
): RequestError {
  if (isLeaseRefusal(reason)) return leaseRefusal({ reason, key, lease });
  const shown = keyShown(key);
  if (reason === "not_home") {
    const message = `Cannot write ${shown} here: its home is ${home}`;
    return new RequestError(reason, message, { ...keyDetails(key), home, url: url ?? null });
  }
  if (reason === "conflicts_open") {
    const message = `Cannot write ${shown}: resolve some of its conflicts first`;
    return new RequestError(reason, message, keyDetails(key));
  }
  if (isValueRefusal(reason)) return valueRefusal(reason, key);
  const message = {
    linked: `Cannot create the index or partitioning rule: the prefix ${shown} is linked`,
    indexed_unique: `Cannot create the link: the prefix ${shown} has a unique index`,
    partitioned: `Cannot create the link: the prefix ${shown} has partitions`,
    too_many_leases: "Cannot grant a lease: the shard has too many",
    share_exceeded: "Cannot grant a lease: the tenant has its share",
  }[reason];
  return new RequestError("refused", message, { reason });
}

function tooManyText(limit: number, command: Command | undefined): string {
  if (command?.kind !== "declare") {
    return `Cannot set a retention: ${limit} prefixes have one already, ` +
      "counting removed rules whose keys still have a history of their own";
  }
  switch (command.declaration.action) {
    case "create_index":
      return `Cannot create the index: there are ${limit} already; ` +
        "one index on a pattern such as t/*/user/ replaces those of all tenants";
    case "set_partitions":
      return `Cannot set the rule: ${limit} prefixes have one already`;
    default:
      return `Cannot drop the partition: the limit is ${limit} drops per retention period; retry later`;
  }
}

/** Returns the end of the message for a mutation that does not fit the stored value, or "". */
function adviceFor(reason: string): string {
  if (reason.endsWith("the field is not inside an object")) {
    return "; in an array, name an existing element by its position, as in sizes.0.stock";
  }
  if (reason.endsWith("the value is not a JSON number")) {
    return "; to change a number in a document, give its field";
  }
  return /^Cannot (add|min|max): the value is \S+\//.test(reason)
    ? "; store the number as application/json (ankylo put -t json)"
    : "";
}
