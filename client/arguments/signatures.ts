/**
 * The arguments and options of every public method. The compiler reports a method or option that is missing here.
 *
 * A rule without `optional` refuses `undefined`. Conditions and selectors have such rules.
 *
 * @module
 */
import { schemaOf } from "../schemas/schemas.ts";
import type { Selecting } from "../queries/range.ts";
import type {
  ArithmeticOptions,
  Atomic,
  Call,
  Cancelling,
  Client,
  Committing,
  Conditional,
  ConnectOptions,
  Enqueuing,
  Filtering,
  Getting,
  IndexName,
  Job,
  Lease,
  LeaseOptions,
  LockOptions,
  Mirror,
  Purging,
  Queue,
  QueueWorker,
  Reading,
  Releasing,
  Retrying,
  Taking,
  Totaling,
  Transaction,
  Watching,
  WorkOptions,
} from "../types.ts";
import type { Expiring, Merging, Reverting, Storing } from "../types/write_types.ts";
import type { Signature, Signatures } from "./checked_calls.ts";
import {
  callback,
  count,
  defined,
  duration,
  expecting,
  type Fields,
  fieldsOf,
  type FieldsRule,
  flag,
  listOf,
  moment,
  nullable,
  oneOf,
  operand,
  optional,
  type Rule,
  type Rules,
  signal,
  text,
  timeout,
  version,
  word,
} from "./rules.ts";
import { deletedRange, key, keyPart, range, rangeOrKey, schema } from "./selectors.ts";

/** The rule of each parameter, in order. A name that ends with `?` may be left out. */
type Parameters = Readonly<Record<string, Rule>>;

/** The server's limit. */
const reasonLengthMax = 1_000;

const maybe = {
  flag: optional(flag),
  count: optional(count),
  duration: optional(duration),
  callback: optional(callback),
  fields: optional(listOf(word)),
};
const where = expecting('a list such as [["stock", ">=", 1]]', Array.isArray);
const guard: Rule = (given, name) =>
  Array.isArray(given) && given.length === 0
    ? `${name} is empty; to require only that the key exists, use the version "*" in ifVersion or check()`
    : where(given, name);

const call: Rules<Call> = {
  signal: nullable(signal),
  timeout: optional(timeout),
  onCut: maybe.callback,
};
const reading: Rules<Reading> = { maxStaleness: maybe.duration, ...call };
const getting: Rules<Getting> = { at: moment, ...reading };
const filter = { where, index: maybe.fields };
const filtering: Rules<Filtering> = { ...filter, ...getting };
const shape = {
  limit: maybe.count,
  reverse: maybe.flag,
  after: nullable((given, name) => Array.isArray(given) ? undefined : text(given, name)),
  order: maybe.fields,
  select: maybe.fields,
  keysOnly: maybe.flag,
};
const listing: Rules<Selecting> = { ...shape, onInvalid: maybe.callback, ...filtering };
const totaling: Rules<Totaling & Filtering> = {
  sum: maybe.fields,
  avg: maybe.fields,
  min: maybe.fields,
  max: maybe.fields,
  ...filtering,
};
const committing: Rules<Committing> = { label: optional(text), ...call };

const conditional: Rules<Conditional & Call> = { where: guard, orAbsent: flag, ...call };
const versioned = { ifVersion: version, ...conditional };
const expiring: Rules<Expiring> = { ttl: maybe.duration };
const storing: Rules<Storing> = {
  ...expiring,
  lease: defined,
  keepTtl: maybe.flag,
  contentType: optional(word),
};
const merging: Rules<Merging> = { upsert: maybe.flag, ...expiring };
const arithmetic: Rules<ArithmeticOptions> = { field: word, window: maybe.duration, ...expiring };

const retrying: Rules<Retrying> = {
  attempts: maybe.count,
  backoff: optional((given, name) => listOf(duration)([given].flat(), name)),
};
const enqueuing: Rules<Enqueuing> = {
  jobId: defined,
  replace: maybe.flag,
  delay: maybe.duration,
  due: optional(defined),
  ...retrying,
};
const cancelling: Rules<Cancelling> = { state: oneOf("waiting") };
const releasing: Rules<Releasing> = {
  reason: optional(expecting(
    `a string of at most ${reasonLengthMax} characters`,
    (given) => typeof given === "string" && given.length <= reasonLengthMax,
  )),
  delay: maybe.duration,
  dead: maybe.flag,
  interrupted: maybe.flag,
  refused: maybe.flag,
};
const holding: Rules<LeaseOptions> = { grace: maybe.duration, ...call };
const indexName: Rules<IndexName> = { prefix: text, fields: listOf(word) };

const connecting: Rules<ConnectOptions> = {
  token: nullable(expecting(
    "a string or a function; await a promise first",
    (given) => typeof given === "string" || typeof given === "function",
  )),
  plaintextTokens: maybe.flag,
  tlsCa: nullable(text),
  timeout: call.timeout,
  session: nullable(text),
  bigint: maybe.flag,
  roundIntegers: maybe.flag,
  routing: maybe.flag,
  onWarning: maybe.callback,
  fetch: nullable(callback),
};

export const connectOptions: FieldsRule = optionsOf<ConnectOptions>(
  connecting,
  (given) => given.bigint && given.roundIntegers ? "choose bigint or roundIntegers" : undefined,
);

/** The functions of the entry points, and the function that `keys()` returns. */
export const functionSignatures: Readonly<Record<"connect" | "keys" | "key", Signature>> = {
  connect: immediate({ urls: defined, "options?": connectOptions }),
  keys: immediate({ prefix: text, "schema?": schema }),
  key: immediate({ rest: keyPart }),
};

const closing: Signature = { ...promised({}), isSignalListener: true };

export const clientSignatures: Signatures<Client> = {
  get: promised({ key, "options?": optionsOf(getting) }),
  getEntry: promised({ key, "options?": optionsOf(getting) }),
  set: promised({ key, value: defined, "options?": writeOptionsOf({ ...storing, ...versioned }) }),
  delete: promised({ key, "options?": writeOptionsOf(versioned) }),
  add: promised({
    key,
    "n?": operand,
    "options?": writeOptionsOf({ ...arithmetic, ...conditional }),
  }),
  min: promised({ key, n: operand, "options?": writeOptionsOf({ ...arithmetic, ...conditional }) }),
  max: promised({ key, n: operand, "options?": writeOptionsOf({ ...arithmetic, ...conditional }) }),
  append: promised({
    key,
    value: defined,
    "options?": writeOptionsOf({ ...expiring, ...conditional }),
  }),
  touch: promised({ key, ttl: duration, "options?": writeOptionsOf(conditional) }),
  merge: promised({
    key,
    patch: defined,
    "options?": writeOptionsOf({ returning: maybe.flag, ...merging, ...versioned }),
  }),
  patch: promised({
    key,
    operations: defined,
    "options?": writeOptionsOf({ returning: maybe.flag, ...expiring, ...versioned }),
  }),
  history: immediate({
    key,
    "options?": optionsOf({ limit: maybe.count, values: maybe.flag, ...reading }),
  }),
  revert: promised({
    key,
    to: moment,
    "options?": optionsOf<Reverting>({
      ifVersion: version,
      keepTtl: maybe.flag,
      keepLease: maybe.flag,
      ...expiring,
      ...call,
    }),
  }),
  list: immediate({ range, "options?": optionsOf(listing) }, usesOnInvalid),
  page: promised(
    { range, "options?": optionsOf({ cursor: nullable(text), ...listing }) },
    usesOnInvalid,
  ),
  children: immediate({
    prefix: text,
    "options?": optionsOf({ delimiter: optional(word), ...getting }),
  }),
  count: promised({ range, "options?": optionsOf(filtering) }),
  group: promised({
    range,
    fields: (given, name) => listOf(word)([given].flat(), name),
    "options?": optionsOf(totaling),
  }),
  totals: promised({ range, options: fieldsOf(totaling) }),
  explain: promised({ range, "options?": optionsOf({ ...shape, ...filtering }) }),
  deleteAll: promised({ range: deletedRange, "options?": optionsOf(call) }),
  indexes: promised({ "options?": optionsOf(call) }),
  createIndex: promised({
    index: fieldsOf({ ...indexName, unique: flag }),
    "options?": optionsOf({ wait: maybe.flag, ...call }),
  }),
  dropIndex: promised({ index: listedIndexOr(fieldsOf(indexName)), "options?": optionsOf(call) }),
  watch: immediate({
    range: rangeOrKey,
    "options?": optionsOf<Watching>({
      from: optional(moment),
      initial: maybe.flag,
      onReady: maybe.callback,
      onProgress: maybe.callback,
      prev: maybe.flag,
      keysOnly: maybe.flag,
      conflicts: maybe.flag,
      onInvalid: maybe.callback,
      ...call,
    }),
  }, usesOnInvalid),
  conflicts: immediate({
    "of?": fieldsOf({ prefix: text, key: word, schema: optional(schema) }),
    "options?": optionsOf(reading),
  }),
  decide: promised({
    id: word,
    take: oneOf("lost", "shown"),
    "options?": optionsOf({ ifVersion: version, ...call }),
  }),
  mirror: promised({ range, "options?": optionsOf(call) }),
  atomic: immediate({}),
  transaction: promised({ run: callback, "options?": optionsOf(committing) }),
  queue: immediate({ name: key, "defaults?": optionsOf(retrying) }),
  lease: promised({ ttl: leaseTerm, "options?": optionsOf(holding) }),
  lock: promised({
    name: word,
    run: callback,
    "options?": optionsOf<LockOptions>({
      lease: maybe.duration,
      wait: maybe.duration,
      prefix: text,
      holder: optional(text),
      ...holding,
    }),
  }),
  close: closing,
};

const commitSignatures: Signatures<Pick<Atomic, keyof Atomic & keyof Transaction>> = {
  set: immediate({ key, value: defined, "options?": optionsOf(storing) }),
  delete: immediate({ key }),
  add: immediate({ key, "n?": operand, "options?": optionsOf(arithmetic) }),
  min: immediate({ key, n: operand, "options?": optionsOf(arithmetic) }),
  max: immediate({ key, n: operand, "options?": optionsOf(arithmetic) }),
  append: immediate({ key, value: defined, "options?": optionsOf(expiring) }),
  touch: immediate({ key, ttl: duration }),
  merge: immediate({ key, patch: defined, "options?": optionsOf(merging) }),
  patch: immediate({ key, operations: defined, "options?": optionsOf(expiring) }),
  check: immediate({
    target: (given, name) => typeof given === "string" ? key(given, name) : rangeOrKey(given, name),
    required: versionOr(fieldsOf({ where: guard, orAbsent: flag, unchangedSince: word })),
  }),
  fence: immediate({ held: defined }),
  enqueue: immediate({ queue: defined, value: defined, "options?": optionsOf(enqueuing) }),
  cancel: immediate({ queue: defined, jobId: defined, "options?": optionsOf(cancelling) }),
  ack: immediate({ job: defined, "item?": defined }),
};

export const atomicSignatures: Signatures<Atomic> = {
  ...commitSignatures,
  read: immediate({ key }),
  commit: promised({ "options?": optionsOf(committing) }),
  execute: promised({ "options?": optionsOf(committing) }),
};

export const transactionSignatures: Signatures<Transaction> = {
  ...commitSignatures,
  get: promised({ key }),
  getEntry: promised({ key }),
  list: immediate(
    { range, "options?": optionsOf({ ...shape, onInvalid: maybe.callback, ...filter }) },
    usesOnInvalid,
  ),
  count: promised({ range, "options?": optionsOf(filter) }),
};

export const queueSignatures: Signatures<Queue> = {
  add: promised({ value: defined, "options?": optionsOf({ ...enqueuing, ...call }) }),
  addJob: promised({ value: defined, "options?": optionsOf({ ...enqueuing, ...call }) }),
  take: promised({
    "options?": optionsOf<Taking & { limit?: number }>(
      { lease: maybe.duration, wait: maybe.duration, limit: maybe.count, ...call },
    ),
  }),
  ack: promised({ item: defined, "options?": optionsOf(call) }),
  release: promised({
    item: defined,
    "options?": optionsOf<Releasing & Call>({ ...releasing, ...call }, hasOneOutcome),
  }),
  extend: promised({ item: defined, "lease?": maybe.duration, "options?": optionsOf(call) }),
  job: promised({ jobId: defined, "options?": optionsOf(call) }),
  cancel: promised({ jobId: defined, "options?": optionsOf({ ...cancelling, ...call }) }),
  peek: promised({ "options?": optionsOf({ limit: maybe.count, ...call }) }),
  stats: promised({ "options?": optionsOf({ fresh: maybe.flag, ...call }) }),
  redrive: promised({ "options?": optionsOf({ limit: count, id: word, ...call }) }),
  purge: promised({
    "options?": optionsOf<Purging & Call>({
      state: oneOf("dead", "waiting"),
      limit: count,
      ...call,
    }),
  }),
  adopt: promised({ cluster: word, "options?": optionsOf({ force: maybe.flag, ...call }) }),
  work: immediate({
    handler: callback,
    "options?": optionsOf<WorkOptions>({
      concurrency: maybe.count,
      lease: maybe.duration,
      signal: call.signal,
      onError: maybe.callback,
    }),
  }),
};

export const workerSignatures: Signatures<QueueWorker> = {
  stop: {
    ...promised({ "options?": optionsOf({ grace: maybe.duration }) }),
    isSignalListener: true,
  },
};

export const jobSignatures: Signatures<Job> = {
  release: immediate({ "options?": optionsOf<Releasing>(releasing, hasOneOutcome) }),
};

export const leaseSignatures: Signatures<Lease> = {
  revoke: promised({ "options?": optionsOf(call) }),
};

export const mirrorSignatures: Signatures<Pick<Mirror<unknown>, "close">> = { close: closing };

/** Returns the signature of a method that returns no promise. */
export function immediate(rules: Parameters, together?: Signature["together"]): Signature {
  const entries = Object.entries(rules);
  return {
    parameters: entries.map(([name, rule]) => [name.replace("?", ""), rule]),
    requiredCount: entries.filter(([name]) => !name.endsWith("?")).length,
    isAsync: false,
    together,
  };
}

/** Returns the rule for an object of options, which may be undefined. */
export function optionsOf<Options = Fields>(
  rules: NoInfer<Rules<Options>>,
  together?: (given: Options) => string | undefined,
): FieldsRule {
  return Object.assign(optional(fieldsOf(rules, together)), { fields: rules });
}

function promised(rules: Parameters, together?: Signature["together"]): Signature {
  return { ...immediate(rules, together), isAsync: true };
}

function writeOptionsOf(rules: Rules<Fields>): FieldsRule {
  return optionsOf(
    rules,
    (given) => "orAbsent" in given && !("where" in given) ? "orAbsent needs where" : undefined,
  );
}

function versionOr(object: FieldsRule): FieldsRule {
  const rule: Rule = (given, name) =>
    typeof given === "object" && given !== null ? object(given, name) : version(given, name);
  return Object.assign(rule, { fields: object.fields });
}

/** An element of `indexes()` names its index. */
function listedIndexOr(plain: FieldsRule): FieldsRule {
  const rule: Rule = (given, name) => {
    const { prefix, fields, state }: Fields = Object(given);
    return plain(state === undefined ? given : { prefix, fields }, name);
  };
  return Object.assign(rule, { fields: plain.fields });
}

/** A TTL, an ID, or a lease that another client holds. */
function leaseTerm(given: unknown, name: string): string | undefined {
  if (typeof given !== "object" || given === null) return duration(given, name);
  return Symbol.asyncDispose in given ? undefined : fieldsOf({ id: word })(given, name);
}

function usesOnInvalid([range, options]: readonly unknown[]): string | undefined {
  const { onInvalid, select, keysOnly }: Selecting = options ?? {};
  if (!onInvalid || (schemaOf(range) && !select && !keysOnly)) return undefined;
  return "onInvalid needs a schema from keys(), and whole values";
}

function hasOneOutcome({ dead, interrupted, refused, delay }: Releasing): string | undefined {
  if ([dead, interrupted, refused].filter(Boolean).length > 1) {
    return "choose one of dead, interrupted and refused";
  }
  return dead && delay !== undefined ? "a dead job has no delay; omit one of them" : undefined;
}
