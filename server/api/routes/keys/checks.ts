/**
 * The checks in the body of `POST /v1/txn`.
 *
 * @module
 */
import { type Check, filterOf, isHolderCheck, isLeaseId, leaseCheckOf } from "../../../node/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import {
  boolean,
  type Field,
  list,
  omittedIfNull,
  readFields,
  textField,
  unreadable,
  type ValuesOf,
} from "../../../formats/fields.ts";
import { encodedBytes, keyFields, keyShown, plainBytes, readKey } from "../../../formats/keys.ts";
import {
  conditionCountMax,
  querySizeBytesMax,
  transactionConditionsSizeBytesMax,
  transactionRangeCountMax,
} from "../../../formats/limits.ts";
import { readRange } from "../../../formats/parameters.ts";
import { parseConditionVersion, parseVersionstamp } from "../../../formats/times.ts";
import { checkOperands, parseAt } from "./query.ts";

const checkedVersion: Field<number | null> = {
  rule: "a versionstamp, or null for a key without a value",
  schema: { type: ["string", "null"] },
  parse: (given) =>
    typeof given === "string" ? parseConditionVersion(given) : given === null ? null : undefined,
};

const conditions: Field<readonly string[]> = {
  ...list(plainBytes.schema, conditionCountMax),
  rule: `a list of at most ${conditionCountMax} conditions, such as ["stock>=1"]`,
  parse(given) {
    if (!Array.isArray(given) || given.length > conditionCountMax) return undefined;
    const texts = given.map((condition) => plainBytes.parse(condition));
    return texts.every((text) => text !== undefined) ? texts : undefined;
  },
};

const keyCheckFields = {
  ...keyFields,
  versionstamp: checkedVersion,
  where: conditions,
  orAbsent: boolean,
};
const rangeCheckFields = {
  prefix: plainBytes,
  prefixBase64: encodedBytes,
  start: plainBytes,
  startBase64: encodedBytes,
  end: plainBytes,
  endBase64: encodedBytes,
  unchangedSince: textField("the versionstamp of a list or a commit", parseVersionstamp),
};
const holderCheckFields = {
  token: textField("the fencing token of a lock: 20 hex digits", parseConditionVersion),
  lease: textField("the ID of a lease", (given) => isLeaseId(given) ? given : undefined),
};
const keyCheckNames = Object.keys(keyCheckFields);
const rangeCheckNames = Object.keys(rangeCheckFields);

/** Fields of a check. */
export const checkFields = omittedIfNull({
  ...keyCheckFields,
  ...rangeCheckFields,
  ...holderCheckFields,
});

/** Reads the checks of a transaction. @throws {RequestError} */
export function readChecks(given: readonly unknown[]): Check[] {
  let conditionsSizeBytes = 0;
  const checks = given.map((check, index) => {
    const path = `checks[${index}]`;
    const fields = readFields(checkFields, check, path);
    if (fields.where !== undefined) {
      conditionsSizeBytes += sizeOf(fields.where);
      checkSize(conditionsSizeBytes, { field: "checks", limit: transactionConditionsSizeBytesMax });
    }
    if ((fields.token ?? fields.lease) !== undefined) return readHolderCheck(fields, path);
    const isOfRange = rangeCheckNames.some((name) => name in fields);
    return isOfRange ? readRangeCheck(fields, path) : readKeyCheck(fields, path);
  });
  const limit = transactionRangeCountMax;
  if (checks.length <= limit || checks.filter((check) => "range" in check).length <= limit) {
    return checks;
  }
  const message = `Cannot read checks: a transaction can check at most ${limit} ranges`;
  throw new RequestError("invalid_request", message, { field: "checks", limit });
}

/** Returns a handler that rethrows an error: as `lock_lost` if a lock or a lease is among the failed checks. */
export function explainLostLock(checks: readonly Check[]): (error: unknown) => never {
  return (error) => {
    if (!(error instanceof RequestError) || error.code !== "check_failed") throw error;
    const failedChecks = error.details?.failedChecks as readonly number[];
    const lost = failedChecks.flatMap((at) => checks[at] ?? []).find(isHolderCheck);
    if (lost === undefined) throw error;
    const reason = "lease" in lost
      ? `the lease ${lost.lease} has ended or does not exist`
      : `the lock ${keyShown(lost.key)} is not held with this token`;
    throw new RequestError("lock_lost", `Cannot commit: ${reason}`, error.details);
  };
}

function readHolderCheck(fields: ValuesOf<typeof checkFields>, path: string): Check {
  const { token, lease = "" } = fields;
  const [own, rule] = token === undefined
    ? [["lease"], "a lease check has only lease"]
    : [["token", ...Object.keys(keyFields)], "a lock check has only key and token"];
  const foreign = Object.keys(checkFields).find((name) => name in fields && !own.includes(name));
  if (foreign !== undefined) throw unreadable({ field: `${path}.${foreign}` }, rule);
  return token === undefined ? leaseCheckOf(lease) : { key: readKey(fields, path), token };
}

function readRangeCheck(fields: ValuesOf<typeof checkFields>, path: string): Check {
  const refuse = (name: string, reason: string) => unreadable({ field: `${path}.${name}` }, reason);
  const foreign = keyCheckNames.find((name) => name in fields);
  if (foreign !== undefined) {
    throw refuse(foreign, "a range check has only prefix, start, end and unchangedSince");
  }
  const [prefix, start, end] = (["prefix", "start", "end"] as const).map((name) => {
    const encoded = fields[`${name}Base64`];
    if (encoded === undefined || fields[name] === undefined) return fields[name] ?? encoded;
    throw refuse(name, `it cannot be combined with ${name}Base64`);
  });
  const { unchangedSince: since } = fields;
  if (since === undefined) throw refuse("unchangedSince", "it is missing");
  if ((prefix ?? start ?? end) === undefined) {
    throw refuse("prefix", 'it is missing: give prefix, start or end, or "" for all keys');
  }
  // An empty range would protect nothing.
  if (end === "") throw refuse("end", "it is empty; leave it out to check up to the last key");
  if (start !== undefined && end !== undefined && end < start) {
    throw refuse("end", "it is before start");
  }
  return { range: readRange({ prefix, start, end }), since };
}

function readKeyCheck(fields: ValuesOf<typeof checkFields>, path: string): Check {
  const { versionstamp: version, where, orAbsent } = fields;
  if (where === undefined) {
    if (orAbsent !== undefined) throw unreadable({ field: `${path}.orAbsent` }, "it needs where");
    if (version === undefined) throw unreadable({ field: `${path}.versionstamp` }, "it is missing");
    return { key: readKey(fields, path), version };
  }
  const field = `${path}.where`;
  if (version !== undefined) {
    throw unreadable({ field }, "it cannot be combined with versionstamp: use two checks");
  }
  checkConditions(where, field);
  const key = readKey(fields, path);
  return orAbsent ? { key, where, orAbsent } : { key, where };
}

function checkConditions(where: readonly string[], field: string): void {
  checkSize(sizeOf(where), { field, limit: querySizeBytesMax });
  parseAt({ field }, () => filterOf(where));
  checkOperands({ field }, where);
}

function sizeOf(where: readonly string[]): number {
  return where.reduce((sum, { length }) => sum + length, 0);
}

function checkSize(
  sizeBytes: number,
  { field, limit }: { readonly field: string; readonly limit: number },
): void {
  if (sizeBytes <= limit) return;
  const message = `Cannot read ${field}: conditions have at most ${limit} bytes`;
  throw new RequestError("invalid_request", message, { field, limit });
}
