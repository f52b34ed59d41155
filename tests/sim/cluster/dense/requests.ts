/**
 * The requests of a dense run. Each is a client of its own, so one that waits holds no other up.
 *
 * Transactions on lists are noted for `shards/list_append.ts`. Four rules are judged here:
 *
 *  1. A node that stays up answers before the deadline: all faults are much shorter.
 *  2. All answers to one request are the same.
 *  3. No transaction reads a value that has expired at the version of its commit.
 *  4. A value that a reader has missed does not come back.
 *
 * @module
 */
import { type Check, type Database, prefixRange, ShardError } from "../../../../server/node/mod.ts";
import type { AppendEvent, Lists } from "../../shards/list_append.ts";
import { identityOf, text } from "../cluster_clients.ts";
import { listPrefix, textsOf } from "../list_clients.ts";
import { drawSize, drawSome } from "../../configuration/configuration.ts";
import { scanToLimit } from "../../checkers/scan_to_limit.ts";
import { type DenseStage, oneOf, pause } from "./stage.ts";

/** Makes a request, and those that follow from it. @param id No other call has the same. */
export type Request = (stage: DenseStage, id: number) => Promise<void>;

/** Lists that are in use at one time. Those of a tag are in one shard. */
interface Round {
  readonly prefix: string;
  readonly tagged: string;
  readonly keys: readonly string[];
}

/** After so many requests other lists take the place of those in use. */
const roundRequestCount = 16;
const lastingMs = 450;
const lookMs = 100;
/** A request that waits for locks gives up a little before its deadline. */
const earlyMsMax = 200;

/** All requests by name. */
export const requests = {
  /** Appends to one list. */
  put: (stage, id) => append(stage, id, { keys: [oneOf(stage, roundOf(id).keys)] }),
  /** Appends to lists, and mostly reads others. */
  change: (stage, id) => {
    const reads = stage.random.below(3) === 0 ? [] : drawLists(stage, id);
    return append(stage, id, { keys: drawLists(stage, id), reads });
  },
  /** Appends to lists if one is empty, which may be among them. */
  create: (stage, id) => {
    const keys = drawLists(stage, id);
    const key = oneOf(stage, stage.random.below(2) === 0 ? keys : roundOf(id).keys);
    return append(stage, id, { keys, checks: [{ key, version: null }], found: { [key]: "" } });
  },
  get: (stage, id) => get(stage, id, oneOf(stage, roundOf(id).keys)),
  /** Lists the keys of one shard. */
  scan: (stage, id) => scan(stage, id, roundOf(id).tagged),
  /** Lists the keys of all shards. */
  list: (stage, id) => scan(stage, id, roundOf(id).prefix),
  brief: readBriefValues,
  lasting: followValues,
} satisfies Record<string, Request>;

function roundOf(id: number): Round {
  const round = Math.floor(id / roundRequestCount);
  const prefix = `${listPrefix}${round}/`;
  const tagged = `${prefix}{${round}}`;
  const keys = [0, 1, 2].flatMap((place) => [`${tagged}${place}`, `${prefix}${place}`]);
  return { prefix, tagged, keys };
}

function drawKeyCount({ random, configuration }: DenseStage): number {
  return drawSize(random, 1, configuration.keysPerTransactionMax);
}

/** Draws one list or more, in any order. */
function drawLists(stage: DenseStage, id: number): readonly string[] {
  const length = drawKeyCount(stage);
  return [...new Set(Array.from({ length }, () => oneOf(stage, roundOf(id).keys)))];
}

/** Appends to lists in one transaction, which may be asked for twice. Once it is answered, others read. */
async function append(
  stage: DenseStage,
  id: number,
  { keys, reads = [], checks = [], found = {} }: {
    readonly keys: readonly string[];
    readonly reads?: readonly string[];
    readonly checks?: readonly Check[];
    /** Texts that the checks hold fast. */
    readonly found?: Lists;
  },
): Promise<void> {
  const { scheduler, notes } = stage;
  const element = `${id} `;
  const mutations = keys.map((key) => ({ op: "append" as const, key, value: text(element) }));
  const command = { kind: "transaction", checks, mutations, reads } as const;
  const isTwice = stage.random.below(3) === 0;
  const request = isTwice ? identityOf({ id, count: 0 }) : undefined;
  const startMs = scheduler.nowMs;
  let endMs = Infinity;
  const run = async () => {
    const result = await send(
      stage,
      (database, options) => database.run(command, { ...options, request }),
    );
    if (isAnswer(result)) endMs = Math.min(endMs, scheduler.nowMs);
    return result;
  };
  const results = await Promise.all([run(), ...isTwice ? [pause(stage, 0, 10).then(run)] : []]);
  const answers = results.filter(isAnswer);
  const told = answers.map((one) => one.outcome === "committed" ? one.version : one.outcome);
  if (new Set(told).size > 1) notes.wrongs.push(`Request ${id} has two answers: ${told}`);
  const done = answers.find((one) => one.outcome === "committed");
  const isOpen = answers.length === 0 && results.includes("unknown");
  notes.appends.push({
    client: id,
    reads: done === undefined ? {} : { ...found, ...textsOf(reads, done.reads) },
    appends: Object.fromEntries(keys.map((key) => [key, element])),
    outcome: done !== undefined ? "done" : isOpen ? "unknown" : "refused",
    startMs,
    endMs,
    version: done?.version,
  });
  if (done === undefined) return;
  await Promise.all([
    get(stage, id, oneOf(stage, keys)),
    requests.get(stage, id),
    requests.scan(stage, id),
  ]);
}

async function get(stage: DenseStage, id: number, key: string): Promise<void> {
  const startMs = stage.scheduler.nowMs;
  const read = await send(stage, (database, options) => database.get(key, options));
  if (isAnswer(read)) noteRead(stage, { client: id, reads: textsOf([key], [read.value]), startMs });
}

async function scan(stage: DenseStage, id: number, prefix: string): Promise<void> {
  const startMs = stage.scheduler.nowMs;
  const keys = roundOf(id).keys.filter((key) => key.startsWith(prefix));
  const read = await send(
    stage,
    (database, options) =>
      scanToLimit(database, prefixRange(prefix), { ...options, limit: keys.length }),
  );
  if (!isAnswer(read)) return;
  const values = keys.map((key) => read.entries.find((entry) => entry.key === key));
  noteRead(stage, { client: id, reads: textsOf(keys, values), startMs, version: read.version });
}

function noteRead(
  { notes, scheduler }: DenseStage,
  told: Pick<AppendEvent, "client" | "reads" | "startMs" | "version">,
): void {
  notes.appends.push({ ...told, appends: {}, outcome: "done", endMs: scheduler.nowMs });
}

/** Sets keys in one transaction, and reads others. Resolves with its result if it has committed. */
async function set(
  stage: DenseStage,
  keys: readonly string[],
  { ttlMs, reads = [] }: { readonly ttlMs?: number; readonly reads?: readonly string[] },
) {
  const value = { ...text("here"), ttlMicros: ttlMs && ttlMs * 1_000 };
  const mutations = keys.map((key) => ({ op: "set" as const, key, value }));
  const command = { kind: "transaction", checks: [], mutations, reads } as const;
  const result = await send(stage, (database, options) => database.run(command, options));
  return isAnswer(result) && result.outcome === "committed" ? result : undefined;
}

/** Writes values that live about as long as a few transactions take. Those read them until they are gone. */
async function readBriefValues(stage: DenseStage, id: number): Promise<void> {
  const { random, notes } = stage;
  const drawKeys = (prefix: string): string[] =>
    Array.from({ length: drawKeyCount(stage) }, (_, place) => `${prefix}/${id}/${place}`);
  const [brief, written] = [drawKeys("brief"), drawKeys("beside")];
  await Promise.all(brief.map((key) => set(stage, [key], { ttlMs: 1 + random.below(20) })));
  for (;;) {
    const reads = drawSome(random, brief, brief.length);
    const result = await set(stage, written, { reads });
    if (result === undefined) return;
    const expiresAt = Math.min(...result.reads.map((value) => value?.expiresAt ?? Infinity));
    if (expiresAt === Infinity) return;
    if (result.version < expiresAt) continue;
    notes.wrongs.push(`One of ${reads} expires at ${expiresAt}, and is read at ${result.version}`);
    return;
  }
}

/**
 * Writes values in several shards, and reads them until their time has passed. A new oracle leaps ahead, so they
 * may be gone earlier for a list, though no entry of their shards says so.
 */
async function followValues(stage: DenseStage, id: number): Promise<void> {
  const { scheduler, notes } = stage;
  const keys = [0, 1, 2, 3, 4, 5].map((place) => `lasting/${id}/${place}`);
  if (await set(stage, keys, { ttlMs: lastingMs }) === undefined) return;
  const missed = new Set<string>();
  let isListing = false;
  const list = async () => {
    isListing = true;
    const read = await send(stage, (database, options) => database.getMany(keys, options));
    isListing = false;
    if (!isAnswer(read)) return;
    for (const [at, key] of keys.entries()) if (read.values[at] === undefined) missed.add(key);
  };
  const get = async (key: string) => {
    const wasMissed = missed.has(key);
    const read = await send(stage, (database, options) => database.get(key, options));
    if (!isAnswer(read)) return;
    if (read.value === undefined) missed.add(key);
    else if (wasMissed) notes.wrongs.push(`${key} was gone, and is back at ${read.version}`);
  };
  const reads: Promise<void>[] = [];
  for (const endMs = scheduler.nowMs + lastingMs; scheduler.nowMs < endMs; await pause(stage, 10)) {
    // Another list would tell all shards what the last one has seen.
    if (missed.size === 0 && !isListing && stage.random.below(3) === 0) reads.push(list());
    reads.push(get(oneOf(stage, keys)));
  }
  await Promise.all(reads);
}

/** The end of a request without an answer: it may have had an effect, or surely had none. */
type Failure = "unknown" | "refused";

function isAnswer<Answer extends object>(result: Answer | Failure): result is Answer {
  return typeof result === "object";
}

/** Asks any node that is open, and waits as long as that one is up. */
function send<Answer extends object>(
  stage: DenseStage,
  call: (database: Database, options: { readonly deadlineMs: number }) => Promise<Answer>,
): Promise<Answer | Failure> {
  const { scheduler, notes, requestMs } = stage;
  const member = oneOf(stage, stage.members);
  const { node } = member;
  if (node === undefined) return Promise.resolve("refused");
  const startMs = scheduler.nowMs;
  const { promise, resolve } = Promise.withResolvers<Answer | Failure>();
  const end = (result: Answer | Failure, outcome: string) => {
    timer.cancel();
    notes.outcomes.set(outcome, (notes.outcomes.get(outcome) ?? 0) + 1);
    resolve(result);
  };
  const look = () => {
    if (member.node !== node) return end("unknown", "lost");
    if (scheduler.nowMs - startMs < requestMs - earlyMsMax) timer = scheduler.after(lookMs, look);
    else notes.wrongs.push(`${member.name} has not answered a request of ${startMs} ms in time`);
  };
  let timer = scheduler.after(lookMs, look);
  call(node.database, member.deadline(requestMs)).then(
    (answer) => end(answer, "answered"),
    (error) => {
      const code = error instanceof ShardError ? error.code : undefined;
      if (code === undefined) notes.wrongs.push(`${member.name}: ${error?.stack ?? error}`);
      end(code === "outcome_unknown" ? "unknown" : "refused", code ?? "failed");
    },
  );
  return promise;
}
