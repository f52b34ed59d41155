/**
 * Clients of a simulated cluster: each asks a node, any of them, one thing at a time, and notes what it was
 * told. They ask the database below HTTP, as the server does.
 *
 * @module
 */
import type { CommandResult, Freshness, RequestIdentity } from "../../../server/node/mod.ts";
import { ShardError } from "../../../server/node/mod.ts";
import type { Random } from "../../../storage/env/mod.ts";
import type { RegisterEvent } from "../../cluster/chaos_clients.ts";
import type { Scheduler } from "../time/scheduler.ts";
import type { AppendEvent } from "../shards/list_append.ts";
import { drawSize } from "../configuration/configuration.ts";
import { hasOneShard, type RunKind } from "./run_kind.ts";
import type { SimMember } from "./sim_member.ts";

/** Notes of all clients. */
export interface ClusterNotes {
  readonly registers: RegisterEvent[];
  /** Transactions on lists. */
  readonly appends: AppendEvent[];
  readonly added: Set<string>;
  readonly perhapsAdded: Set<string>;
  counted: number;
  perhapsCounted: number;
  /** Set if an operator cancels requests in this run. */
  hasCancellations?: boolean;
  /** Answers that no client should get. */
  readonly wrongs: string[];
  readonly outcomes: Map<string, number>;
  /** The highest version that any client was told of. */
  toldVersion: number;
  sessionReadCount: number;
  sumReadCount: number;
  /** Reads of keys that expire, judged by true time. */
  expiryReadCount: number;
  /** Repeated reads of one version. */
  heldReadCount: number;
  /** Lists of keys over several shards that change together. */
  wholeReadCount: number;
  /** False once more than a minority of the clocks was wrong: then nothing is said about times. */
  isTimeKept: boolean;
}

/** State that all clients share. */
export interface ClusterStage {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly kind: RunKind;
  /** Time for which every member keeps old versions. */
  readonly retentionMs: number;
  readonly members: () => readonly SimMember[];
  readonly notes: ClusterNotes;
  /** Multiplies the pauses of the clients. Views of the stage share it. */
  readonly pace?: { slowdown: number };
  isOver: boolean;
}

/** Notes without anything in them. */
export function noClusterNotes(): ClusterNotes {
  return {
    registers: [],
    appends: [],
    added: new Set(),
    perhapsAdded: new Set(),
    counted: 0,
    perhapsCounted: 0,
    wrongs: [],
    outcomes: new Map(),
    toldVersion: 0,
    sessionReadCount: 0,
    sumReadCount: 0,
    expiryReadCount: 0,
    heldReadCount: 0,
    wholeReadCount: 0,
    isTimeKept: true,
  };
}

/** Prefix of the keys that clients read and write, all of them the same ones. */
export const registerPrefix = "register/";
export const counterKey = "counter";
export const setPrefix = "set/";
/** Two accounts between which units move: their sum stays. */
export const accountKeys = ["account/a", "account/b"] as const;
/**
 * Bound of the distance between versions and the true time under clock faults: cluster time follows errors of up to
 * half a second, in either direction and more than once.
 */
export const versionsAheadMsMax = 2_500;
const requestMs = 3_000;
const attemptCountMax = 12;
const thinkStepMs = 1_000;
/** About as long as a transaction takes. */
const beatDelayMsMax = 4;
const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Makes a value of a text. */
export function text(value: string) {
  return { bytes: encoder.encode(value), contentType: "text/plain" };
}

interface Client {
  readonly id: number;
  count: number;
  /** The highest version that it has met. */
  session: number;
  /** The highest number that it has tried to write to its own key. */
  tried: number;
  /** Lower bound of the client's own key. */
  least: number;
}

/** Asks until the stage is over. */
export async function runClusterClient(stage: ClusterStage, id: number): Promise<void> {
  const client: Client = { id, count: 0, session: 0, tried: 0, least: 0 };
  while (!stage.isOver) {
    // These requests are cheap and feed the main checks, so they slow down less.
    await think(
      stage,
      stage.random.below(stage.kind.thinkMsMax) / Math.sqrt(stage.pace?.slowdown ?? 1),
    );
    const member = memberOf(stage);
    if (member === undefined) continue;
    client.count++;
    const choice = stage.random.below(20);
    if (choice < 11) await useRegister(stage, member, client);
    else if (choice < 13) await addToSet(stage, member, client);
    else if (choice < 15) await addToCounter(stage, client);
    else if (choice < 17) await moveUnits(stage, member);
    else if (choice < 18) await readSum(stage, member, client);
    else await keepSession(stage, member, client);
  }
}

/** Draws a key that all clients read and write. */
export function drawRegister({ random, kind }: ClusterStage): string {
  return `${registerPrefix}${random.below(kind.keyCount)}`;
}

async function useRegister(stage: ClusterStage, member: SimMember, client: Client): Promise<void> {
  const key = drawRegister(stage);
  const value = `${client.id}.${client.count}`;
  const choice = stage.random.below(10);
  if (choice < 5) {
    await readRegister(stage, member, { client, key });
    // What one node has shown, no other may take back, not even for a moment.
    if (choice < 2) await readRegister(stage, memberOf(stage) ?? member, { client, key });
  } else if (choice < 8) {
    await change(stage, member, { client, key, operation: { kind: "write", value } });
  } else if (choice < 9) {
    const found = await readRegister(stage, member, { client, key });
    if (found?.value === undefined) return;
    const operation = { kind: "cas", from: found.value, to: value } as const;
    await change(stage, memberOf(stage) ?? member, {
      client,
      key,
      operation,
      version: found.version,
    });
  } else {
    await change(stage, member, { client, key, operation: { kind: "delete" } });
  }
}

/** Reads a key that others write, and notes what it has found. */
export async function readRegister(
  stage: ClusterStage,
  member: SimMember,
  { client, key }: { readonly client: Pick<Client, "id" | "session">; readonly key: string },
): Promise<{ value: string | undefined; version: number } | undefined> {
  const startMs = stage.scheduler.nowMs;
  const read = await askInTime(
    stage,
    member,
    (node) => node.database.get(key, member.deadline(requestMs)),
  );
  if (read === undefined) return undefined;
  const value = read.value === undefined ? undefined : decoder.decode(read.value.bytes);
  client.session = Math.max(client.session, read.version);
  stage.notes.registers.push({
    client: client.id,
    key,
    operation: { kind: "read", value },
    outcome: "done",
    startMs,
    endMs: stage.scheduler.nowMs,
  });
  return { value, version: read.value?.version ?? 0 };
}

async function change(
  stage: ClusterStage,
  member: SimMember,
  given: {
    readonly client: Client;
    readonly key: string;
    readonly operation: Exclude<RegisterEvent["operation"], { kind: "read" }>;
    readonly version?: number;
  },
): Promise<void> {
  const { client, key, operation, version } = given;
  const startMs = stage.scheduler.nowMs;
  const condition = version === undefined
    ? undefined
    : { kind: "version" as const, versions: [version] };
  const outcome = await write(stage, member, (node) =>
    node.database.run(
      operation.kind === "delete" ? { kind: "delete", key } : {
        kind: "put",
        key,
        value: text(operation.kind === "cas" ? operation.to : operation.value),
        condition,
      },
      member.deadline(requestMs),
    ), client);
  const endMs = outcome === "unknown" ? Infinity : stage.scheduler.nowMs;
  stage.notes.registers.push({ client: client.id, key, operation, outcome, startMs, endMs });
}

async function addToSet(stage: ClusterStage, member: SimMember, client: Client): Promise<void> {
  const key = `${setPrefix}${client.id}.${client.count}`;
  const value = text("x".repeat(drawSize(stage.random, 0, stage.kind.valueSizeBytesMax)));
  const outcome = await write(
    stage,
    member,
    (node) => node.database.run({ kind: "put", key, value }, member.deadline(requestMs)),
    client,
  );
  if (outcome === "done") stage.notes.added.add(key);
  if (outcome === "unknown") stage.notes.perhapsAdded.add(key);
}

/** Adds one under one identity until it is told that it was done. */
async function addToCounter(stage: ClusterStage, client: Client): Promise<void> {
  const request = identityOf(client);
  stage.notes.perhapsCounted++;
  for (let attempt = 0; attempt < attemptCountMax && !stage.isOver; attempt++) {
    const member = memberOf(stage);
    if (member === undefined) {
      await sleep(stage, 100);
      continue;
    }
    const mutations = [{ op: "add" as const, key: counterKey, operand: 1 }];
    const outcome = await write(stage, member, (node) =>
      node.database.run(
        { kind: "transaction", checks: [], mutations, reads: [] },
        { ...member.deadline(requestMs), request },
      ), client);
    if (outcome === "done") {
      stage.notes.counted++;
      stage.notes.perhapsCounted--;
      return;
    }
  }
}

/** Names a request of a client. */
export function identityOf(client: Pick<Client, "id" | "count">): RequestIdentity {
  const id = new Uint8Array(16);
  new DataView(id.buffer).setUint32(0, client.id);
  new DataView(id.buffer).setUint32(4, client.count);
  return { id, fingerprint: new Uint8Array(16).fill(7) };
}

async function moveUnits(stage: ClusterStage, member: SimMember): Promise<void> {
  const units = 1 + stage.random.below(5);
  const [from, to] = stage.random.below(2) === 0 ? accountKeys : [...accountKeys].reverse();
  const mutations = [
    { op: "add" as const, key: from, operand: -units },
    { op: "add" as const, key: to, operand: units },
  ];
  await write(stage, member, (node) =>
    node.database.run(
      { kind: "transaction", checks: [], mutations, reads: [] },
      member.deadline(requestMs),
    ));
}

/** Whatever the freshness, what was moved is on one side only. */
async function readSum(stage: ClusterStage, member: SimMember, client: Client): Promise<void> {
  const freshness = drawFreshness(stage, client);
  const read = await askInTime(
    stage,
    member,
    (node) => node.database.getMany(accountKeys, { ...member.deadline(requestMs), freshness }),
    freshness,
  );
  if (read === undefined) return;
  const sum = read.values.reduce(
    (total, value) => total + (value === undefined ? 0 : Number(decoder.decode(value.bytes))),
    0,
  );
  stage.notes.sumReadCount++;
  if (sum !== 0) {
    stage.notes.wrongs.push(`${member.name} shows a sum of ${sum} at version ${read.version}`);
  }
}

/** Raises a key of its own and reads it elsewhere under its session: it must be there, or higher. */
async function keepSession(stage: ClusterStage, member: SimMember, client: Client): Promise<void> {
  const key = `own/${client.id}`;
  if (stage.random.below(2) === 0) {
    const operand = ++client.tried;
    // One whose outcome is unknown may still come, behind later ones: so none of them lowers it.
    const mutations = [{ op: "max" as const, key, operand }];
    const outcome = await write(stage, member, (node) =>
      node.database.run(
        { kind: "transaction", checks: [], mutations, reads: [] },
        member.deadline(requestMs),
      ), client);
    if (outcome === "done") client.least = operand;
  }
  const freshness = drawFreshness(stage, client);
  const { session, least, tried } = client;
  const reader = memberOf(stage) ?? member;
  const read = await askInTime(
    stage,
    reader,
    (node) => node.database.get(key, { ...reader.deadline(requestMs), freshness }),
    freshness,
  );
  if (read === undefined) return;
  stage.notes.sessionReadCount++;
  const found = read.value === undefined ? 0 : Number(decoder.decode(read.value.bytes));
  // With several shards, the newest value of a key may be older than what was seen of others.
  const isBounded = freshness !== undefined || hasOneShard(stage.kind);
  if (isBounded && read.version < session) {
    stage.notes.wrongs.push(`${reader.name} goes back from version ${session} to ${read.version}`);
  }
  if (found < least || found > tried) {
    stage.notes.wrongs.push(`${reader.name} shows ${found}, and ${least} to ${tried} was written`);
  }
  client.session = Math.max(session, read.version);
  client.least = Math.max(found, least);
}

/** Draws how fresh a read has to be; undefined for a linearizable one. */
export function drawFreshness(
  stage: ClusterStage,
  client: Pick<Client, "session">,
): Freshness | undefined {
  const sessionVersion = client.session;
  switch (stage.random.below(3)) {
    case 0:
      return { kind: "eventual", sessionVersion };
    case 1:
      return { kind: "bounded", maxStalenessMicros: 300_000, sessionVersion };
    default:
      return undefined;
  }
}

type AskedNode = NonNullable<SimMember["node"]>;

/**
 * Asks a node for a read. With one shard, a linearizable one is never at an older version than any that a client
 * was told of before it began, whatever the keys.
 */
export async function askInTime<Answer extends { readonly version: number }>(
  stage: ClusterStage,
  member: SimMember,
  call: (node: AskedNode) => Promise<Answer>,
  freshness?: Freshness,
): Promise<Answer | undefined> {
  const { notes, kind } = stage;
  const least = freshness === undefined && hasOneShard(kind) ? notes.toldVersion : 0;
  const read = await ask(stage, member, call);
  if (read === undefined) return undefined;
  const { version } = read;
  if (version < least) notes.wrongs.push(`${member.name} reads at ${version}, after ${least}`);
  notes.toldVersion = Math.max(notes.toldVersion, version);
  return read;
}

/**
 * Asks a node; undefined where it did not answer, or is gone meanwhile.
 *
 * @param refused Is told of a refusal.
 */
export async function ask<Answer>(
  stage: ClusterStage,
  member: SimMember,
  call: (node: AskedNode) => Promise<Answer>,
  refused: (error: ShardError) => void = () => {},
): Promise<Answer | undefined> {
  const { node } = member;
  if (node === undefined) return undefined;
  try {
    const answer = await answered(stage, call(node));
    note(stage, answer === lost ? "lost" : "read");
    return answer === lost ? undefined : answer;
  } catch (error) {
    noteFailure(stage, error);
    if (error instanceof ShardError) refused(error);
    return undefined;
  }
}

/** Has a node write. A session is kept for the client, if one is given. */
export async function write(
  stage: ClusterStage,
  member: SimMember,
  call: (node: AskedNode) => Promise<CommandResult>,
  client?: Client,
): Promise<RegisterEvent["outcome"]> {
  const { node } = member;
  if (node === undefined) return "refused";
  try {
    const answer = await answered(stage, call(node));
    note(stage, answer === lost ? "lost" : answer.outcome);
    if (answer === lost) return "unknown";
    if (answer.outcome !== "committed") return "refused";
    if (client !== undefined) client.session = Math.max(client.session, answer.version);
    stage.notes.toldVersion = Math.max(stage.notes.toldVersion, answer.version);
    return "done";
  } catch (error) {
    return noteFailure(stage, error) ? "unknown" : "refused";
  }
}

const lost = Symbol("no answer");

/** Waits for an answer no longer than a client would: its node may be gone. */
function answered<Answer>(
  stage: ClusterStage,
  work: Promise<Answer>,
): Promise<Answer | typeof lost> {
  return new Promise((resolve, reject) => {
    const timer = stage.scheduler.after(3 * requestMs, () => resolve(lost));
    work.then((answer) => {
      timer.cancel();
      resolve(answer);
    }, (error) => {
      timer.cancel();
      reject(error);
    });
  });
}

/** Notes a failure. @returns Whether it leaves open what has happened. */
function noteFailure(stage: ClusterStage, error: unknown): boolean {
  if (!(error instanceof ShardError)) {
    stage.notes.wrongs.push(error instanceof Error ? error.stack ?? error.message : String(error));
    return true;
  }
  note(stage, error.code);
  return error.code === "outcome_unknown";
}

function note({ notes: { outcomes } }: ClusterStage, what: string): void {
  outcomes.set(what, (outcomes.get(what) ?? 0) + 1);
}

/** Draws a node that holds data and runs; undefined where none does. */
export function memberOf(stage: ClusterStage): SimMember | undefined {
  const up = stage.members().filter(({ node }) => node?.cluster.holdsData === true);
  return up.length === 0 ? undefined : up[stage.random.below(up.length)];
}

/**
 * Waits for the next beat, and mostly a moment more. All who do so ask at nearly the same time: what one of them
 * does meets the others half-way.
 */
export function sleepToBeat(stage: ClusterStage): Promise<void> {
  const { random, scheduler: { nowMs }, kind: { thinkMsMax } } = stage;
  const beatMs = thinkMsMax / 2 * (stage.pace?.slowdown ?? 1);
  const leftMs = beatMs - nowMs % beatMs;
  return sleep(stage, leftMs + random.below(beatDelayMsMax));
}

/** Waits between two requests, but not long past the end of the stage: clients have a limited time to finish. */
export async function think(stage: ClusterStage, durationMs: number): Promise<void> {
  let leftMs = durationMs * (stage.pace?.slowdown ?? 1);
  for (; leftMs > thinkStepMs; leftMs -= thinkStepMs) {
    await sleep(stage, thinkStepMs);
    if (stage.isOver) return;
  }
  await sleep(stage, leftMs);
}

/** Waits. */
export function sleep({ scheduler }: ClusterStage, durationMs: number): Promise<void> {
  return new Promise((resolve) => scheduler.after(durationMs, resolve));
}
