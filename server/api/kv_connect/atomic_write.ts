/**
 * `atomic_write` of KV Connect: a commit, which is one transaction of the cluster.
 *
 * A client sends a commit again after any 5xx, and the protocol does not name it. So a commit gets a name here, under
 * which the cluster does it once, and while it may or may not have happened this node finds out before it answers.
 *
 * @module
 */
import {
  type Command,
  type CommandResult,
  contentTypeV8,
  type Mutation,
  type RequestIdentity,
  ShardError,
} from "../../node/mod.ts";
import { submit } from "../../requests/access/gate.ts";
import type { Rights } from "../../requests/access/rights.ts";
import type { Exchange } from "../../requests/exchange/exchange.ts";
import { identityOf, refusalOf } from "../routes/keys/commands.ts";
import { RequestError } from "../../formats/errors.ts";
import {
  isPause,
  itemName,
  newSerial,
  termsDefault,
  withTerms,
} from "../../queues/formats/queue_item.ts";
import {
  kvDelayMsMax,
  queuePauseCountMax,
  queuePauseMsMax,
  queueUndeliveredCountMax,
  timeoutMsDefault,
  ttlMsMax,
} from "../../formats/limits.ts";
import { versionNever } from "../../formats/times.ts";
import { isKvKey, KvDatabase, storedValue } from "./database.ts";
import type { Call } from "./early_answer.ts";
import { type Codec, readMessage, refuse } from "./message_body.ts";
import {
  type AtomicWrite,
  type KvCheck,
  type KvEnqueue,
  type KvMutation,
  MutationType,
  versionOf,
  type WriteOutcome,
  writeSizeBytesMax,
  WriteStatus,
} from "../../formats/kv_messages.ts";
import { electionWaitMs } from "../../node/defaults.ts";

type Transaction = Extract<Command, { readonly kind: "transaction" }>;

/** The present. After a jump of clocks its two times may be far apart for days. */
interface Present {
  /** The time of clocks, by which a client names moments. */
  readonly nowMicros: number;
  /** The time of versions, by which items are due. */
  readonly versionNow: number;
}

const checkCountMax = 100;
const mutationCountMax = 1_000;
const valueSizeBytesMax = 65_536;
const totalSizeBytesMax = 819_200;
const totalKeySizeBytesMax = 81_920;

/** Time after its deadline for which a node tries to find out if a commit has happened. */
const findOutMsMin = 30_000;
const pauseMs = 100;
const identitySizeBytes = 16;
const noFingerprint = new Uint8Array(identitySizeBytes);
/** A check of no commit's version. */
const absent = new Uint8Array(10);

/** Reads an `AtomicWrite`, and returns what commits it. */
export const writeCall: Call = async (exchange) => {
  const kv = new KvDatabase(exchange.path);
  const readBody = (body: Uint8Array, codec: Codec) => ({ body, ...codec.readWrite(body) });
  const { message: write, codec } = await readMessage(exchange, readBody, writeSizeBytesMax);
  checkLimits(write, kv);
  const { database: { versionNow }, node } = exchange.context;
  const nowMicros = node.agreedMicros() ?? versionNow;
  const command = transactionOf(write, kv, { nowMicros, versionNow });
  const named = identityOf(
    exchange,
    () => ({ scope: [exchange.path], content: [], body: write.body }),
  );
  const counted = (command: Transaction, request: RequestIdentity) => async () => {
    exchange.resources.countOperations(write.mutations.length + write.enqueues.length);
    return codec.writeAnswer(await commit(exchange, command, request));
  };
  if (named === undefined) {
    const id = crypto.getRandomValues(new Uint8Array(identitySizeBytes));
    return counted(command, { id, fingerprint: noFingerprint });
  }
  // The client, or the node that has passed it on, may send it again.
  const mutations = [
    ...anchorOf(write, kv, { ...named, rights: exchange.caller.rights }),
    ...command.mutations,
  ];
  return counted({ ...command, mutations }, named);
};

/**
 * Returns a first mutation that changes nothing, if the commit's own may be another one the next time. A commit is
 * remembered beside its first key. That of a message is drawn anew, and a stamped key is left out after its time.
 */
function anchorOf(
  { mutations }: AtomicWrite,
  kv: KvDatabase,
  { id, rights }: RequestIdentity & { readonly rights: Rights },
): Mutation[] {
  const first = mutations.at(0);
  const isSteady = first !== undefined &&
    (first.type !== MutationType.setStamped || first.expireAtMs < 1);
  if (isSteady) return [];
  const key = `${kv.queuePrefix}put-${id.toHex()}`;
  if (rights.has("write", key)) return [{ op: "delete", key }];
  // Without that right it has no messages. It only checks, or begins with a stamped key; no key of Deno ends like this one.
  return first === undefined ? [] : [{ op: "delete", key: `${kv.storedKey(first.key)}put` }];
}

async function commit(
  exchange: Exchange,
  command: Transaction,
  request: RequestIdentity,
): Promise<WriteOutcome> {
  const { clock, config } = exchange.context;
  const endMs = exchange.deadlineMs + electionWaitMs(config, findOutMsMin);
  let { deadlineMs } = exchange;
  let isInDoubt = false;
  for (;;) {
    try {
      const result = await submit(exchange, command, {
        deadlineMs,
        request,
        isInDoubt,
      });
      if (result.outcome === "committed") exchange.sawVersion(result.version, command);
      return answerOf(result, config.valueSizeBytesMax);
    } catch (error) {
      if (!(error instanceof ShardError)) throw error;
      // A cluster that follows an archive takes no writes, and need not take any for weeks.
      if (error.code === "standby" || error.code === "read_only") {
        if (!isInDoubt) return { status: WriteStatus.disabled };
        // After a 5xx, the client would send the commit again, possibly to the successor.
        const message = "Cannot confirm the commit: it may have been applied " +
          "before the cluster stopped accepting writes";
        throw new RequestError("refused", message);
      }
      // The refusal of a later attempt says nothing of an earlier one.
      isInDoubt ||= error.code === "outcome_unknown";
      if (!isInDoubt || error.code === "stopped" || clock.monotonicMs() >= endMs) throw error;
    }
    await clock.sleep(pauseMs);
    deadlineMs = clock.monotonicMs() + timeoutMsDefault;
  }
}

function checkLimits({ checks, mutations, enqueues }: AtomicWrite, kv: KvDatabase): void {
  if (checks.length > checkCountMax) refuse(`Too many checks (max ${checkCountMax})`);
  if (mutations.length + enqueues.length > mutationCountMax) {
    refuse(`Too many mutations (max ${mutationCountMax})`);
  }
  // Each gets a copy of the payload, in one transaction.
  if (enqueues.some(({ undelivered }) => undelivered.length > queueUndeliveredCountMax)) {
    refuse(`Too many keysIfUndelivered (max ${queueUndeliveredCountMax})`);
  }
  let [sizeBytes, keySizeBytes] = [0, 0];
  const lost = enqueues.flatMap(({ undelivered }) => undelivered.map((key) => ({ key })));
  for (const { key } of [...checks, ...mutations, ...lost]) {
    if (key === "") refuse("Key cannot be empty");
    if (key.length > kv.keySizeBytesMax) {
      refuse(`Key too large for write (max ${kv.keySizeBytesMax} bytes)`);
    }
    sizeBytes += key.length;
  }
  for (const { key, type, data } of mutations) {
    // Deno counts no key that goes, though it sends an empty value for it.
    if (type === MutationType.delete || data === undefined) continue;
    if (data.length > valueSizeBytesMax) refuse(`Value too large (max ${valueSizeBytesMax} bytes)`);
    sizeBytes += data.length;
    keySizeBytes += key.length;
  }
  for (const { payload, pausesMs } of enqueues) {
    if (payload.length > valueSizeBytesMax) {
      refuse(`Enqueue payload too large (max ${valueSizeBytesMax} bytes)`);
    }
    if (pausesMs.length > queuePauseCountMax) {
      refuse(`Invalid backoffSchedule, max ${queuePauseCountMax} intervals allowed`);
    }
    if (!pausesMs.every(isPause)) {
      refuse(`Invalid backoffSchedule, interval max is ${queuePauseMsMax}`);
    }
    sizeBytes += payload.length;
  }
  if (sizeBytes > totalSizeBytesMax) {
    refuse(`Total mutation size too large (max ${totalSizeBytesMax} bytes)`);
  }
  if (keySizeBytes > totalKeySizeBytesMax) {
    refuse(`Total key size too large (max ${totalKeySizeBytesMax} bytes)`);
  }
}

function transactionOf(
  write: AtomicWrite,
  kv: KvDatabase,
  { nowMicros, versionNow }: Present,
): Transaction {
  return {
    kind: "transaction",
    checks: write.checks.map(({ key, versionstamp }) => ({
      key: kv.storedKey(key),
      version: checkedVersion(versionstamp),
    })),
    mutations: [
      ...write.mutations.flatMap((given) => mutationOf(given, kv, nowMicros)),
      // Messages of one moment keep their order.
      ...write.enqueues.map((given, at) =>
        messageOf(given, kv, { nowMicros, versionNow: versionNow + at })
      ),
    ],
    reads: [],
  };
}

function checkedVersion(versionstamp: KvCheck["versionstamp"]): number | null {
  if (versionstamp.length === 0) return null;
  if (versionstamp.length !== absent.length) refuse("Invalid versionstamp");
  // `@deno/kv` sends zeros for a key without a value.
  if (versionstamp.every((byte) => byte === 0)) return null;
  return versionOf(versionstamp) ?? versionNever;
}

/** Returns the mutation; none for a stamped key whose time is over before it begins. */
function mutationOf(given: KvMutation, kv: KvDatabase, nowMicros: number): Mutation[] {
  const { type, data, encoding, expireAtMs } = given;
  if (!isKvKey(given.key)) refuse("Invalid key: it is not a list of key parts");
  const key = kv.storedKey(given.key);
  if (type === MutationType.delete) return [{ op: "delete", key }];
  const value = data && storedValue(data, encoding);
  if (value === undefined) refuse(`Invalid mutation: it has no value of encoding ${encoding}`);
  if (expireAtMs < -1) refuse("Invalid mutation: its expiry is before 1970");
  switch (type) {
    case MutationType.set:
    case MutationType.setStamped: {
      const isStamped = type === MutationType.setStamped;
      const op = isStamped ? "set_stamped" : "set";
      // -1 and 0: the value stays.
      if (expireAtMs < 1) return [{ op, key, value }];
      const ttlMicros = Math.min(expireAtMs * 1_000 - nowMicros, ttlMsMax * 1_000);
      if (ttlMicros >= 1) return [{ op, key, value: { ...value, ttlMicros } }];
      return isStamped ? [] : [{ op: "delete", key }];
    }
    case MutationType.sum: {
      const { sumMin, sumMax, sumClamp: isClamped } = given;
      const lowest = sumMin.length === 0 ? undefined : sumMin;
      const highest = sumMax.length === 0 ? undefined : sumMax;
      return [{ op: "kv_sum", key, value, bounds: { lowest, highest, isClamped } }];
    }
    case MutationType.min:
      return [{ op: "kv_min", key, value }];
    case MutationType.max:
      return [{ op: "kv_max", key, value }];
    default:
      return refuse(`Invalid mutation: there is no type ${type}`);
  }
}

/** Returns the mutation that puts a message into the queue of its database. */
function messageOf(given: KvEnqueue, kv: KvDatabase, { nowMicros, versionNow }: Present): Mutation {
  const { payload: bytes, dueMs, undelivered } = given;
  // Protobuf cannot tell an empty schedule from none.
  const { pausesMs } = given.pausesMs.length > 0 ? given : termsDefault;
  if (!undelivered.every(isKvKey)) refuse("Invalid key: it is not a list of key parts");
  // Clients refuse a longer delay, and their clocks may be ahead.
  const delayMicros = Math.min(Math.max(0, dueMs * 1_000 - nowMicros), kvDelayMsMax * 1_000);
  const name = itemName({ due: versionNow + delayMicros, serial: newSerial(), tryCount: 0 });
  const terms = { pausesMs, undelivered: undelivered.map((key) => kv.storedKey(key)) };
  const value = withTerms({ bytes, contentType: contentTypeV8 }, terms);
  return { op: "set", key: kv.queuePrefix + name, value };
}

function answerOf(result: CommandResult, sizeBytesMax: number): WriteOutcome {
  switch (result.outcome) {
    case "committed":
      return { status: WriteStatus.success, version: result.version };
    case "check_failed": {
      const { failedChecks } = result;
      return { status: WriteStatus.checkFailure, failedChecks };
    }
    case "invalid":
      return refuse(result.reason);
    case "value_too_large":
      return refuse(`Value too large (max ${sizeBytesMax} bytes)`);
    // Not as a check that has failed: programs repeat those.
    case "not_unique":
    case "refused":
    case "request_mismatch":
      throw refusalOf(result);
    default:
      throw new TypeError(`A transaction does not come to ${result.outcome}`);
  }
}
