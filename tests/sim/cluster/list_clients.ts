/**
 * Clients of a simulated cluster whose transactions read lists and append to them, over keys of all shards.
 * `shards/list_append.ts` judges all that they saw.
 *
 * @module
 */
import type { Check, CommandResult, StoredValue } from "../../../server/node/mod.ts";
import { prefixRange } from "../../../server/node/mod.ts";
import type { AppendEvent, Lists } from "../shards/list_append.ts";
import { drawSize, drawSome } from "../configuration/configuration.ts";
import { allKeys, scanToLimit } from "../checkers/scan_to_limit.ts";
import {
  ask,
  askInTime,
  type ClusterStage,
  drawFreshness,
  identityOf,
  memberOf,
  sleepToBeat,
  text,
  write,
} from "./cluster_clients.ts";
import { finalRead } from "./final_read.ts";
import type { SimMember } from "./sim_member.ts";

export const listPrefix = "list/";

/** After so many transactions, other lists take the place of those in use: none gets long. */
const listEventCount = 80;
const requestMs = 3_000;
const attemptCountMax = 5;
const decoder = new TextDecoder();

interface ListClient {
  readonly id: number;
  count: number;
  /** The highest version that it has met. */
  session: number;
}

/** Asks until the stage is over. */
export async function runListClient(stage: ClusterStage, id: number): Promise<void> {
  const client = { id, count: 0, session: 0 };
  while (!stage.isOver) {
    await sleepToBeat(stage);
    const member = memberOf(stage);
    if (member === undefined) continue;
    client.count++;
    const choice = stage.random.below(14);
    if (choice < 4) await append(stage, member, { client, found: {}, checks: [] });
    else if (choice < 6) await appendToSeen(stage, member, client);
    else if (choice < 9) await readOne(stage, member, client);
    else if (choice < 11) await readMany(stage, member, client);
    else if (choice < 12) await readAll(stage, member, client);
    else await raceOnNewLists(stage, member, client);
  }
}

/** Common beginning of the keys that are in use now. */
export function roundOf({ notes }: ClusterStage): string {
  return `${listPrefix}${Math.floor(notes.appends.length / listEventCount)}/`;
}

/** Returns the lists of a round. */
export function listsOf({ kind }: ClusterStage, round: string): string[] {
  return Array.from({ length: kind.keyCount }, (_, index) => `${round}${index}`);
}

/** Draws one list or more, in any order. */
export function drawLists(stage: ClusterStage): readonly string[] {
  const { random, kind } = stage;
  return drawSome(
    random,
    listsOf(stage, roundOf(stage)),
    drawSize(random, 1, kind.keysPerTransactionMax),
  );
}

const textOf = (value: StoredValue | undefined) =>
  value === undefined ? "" : decoder.decode(value.bytes);

/** Returns the texts of lists by their keys. */
export function textsOf(
  keys: readonly string[],
  values: readonly (StoredValue | undefined)[],
): Lists {
  return Object.fromEntries(keys.map((key, index) => [key, textOf(values[index])]));
}

/**
 * Reads lists and appends to lists in one transaction. Where it has an identity it is asked for again, at any
 * node, until its outcome is known.
 *
 * @param options.found Texts that the checks hold fast.
 */
async function append(
  stage: ClusterStage,
  first: SimMember,
  { client, found, checks, ...given }: {
    readonly client: ListClient;
    readonly found: Lists;
    readonly checks: readonly Check[];
    /** The lists to append to and to read, which are drawn by default. */
    readonly keys?: readonly string[];
    readonly reads?: readonly string[];
  },
): Promise<void> {
  const { random, scheduler, notes } = stage;
  const element = `${client.id}.${client.count} `;
  const { keys = drawLists(stage), reads = checks.length > 0 ? [] : drawLists(stage) } = given;
  const mutations = keys.map((key) => ({ op: "append" as const, key, value: text(element) }));
  const request = random.below(2) === 0 ? identityOf(client) : undefined;
  const startMs = scheduler.nowMs;
  let result: CommandResult | undefined;
  let isUnknown = false;
  let member: SimMember | undefined = first;
  for (let attempt = 0; attempt < attemptCountMax && !stage.isOver; attempt++) {
    const { deadlineMs } = member.deadline(requestMs);
    const outcome = await write(stage, member, async (node) =>
      result = await node.database.run(
        { kind: "transaction", checks, mutations, reads },
        { deadlineMs, request },
      ));
    isUnknown ||= outcome === "unknown";
    if (outcome === "unknown") result = undefined;
    member = memberOf(stage);
    if (!isUnknown || result !== undefined || request === undefined || member === undefined) break;
  }
  const done = result?.outcome === "committed" ? result : undefined;
  const event: AppendEvent = {
    client: client.id,
    reads: done === undefined ? {} : { ...found, ...textsOf(reads, done.reads) },
    appends: Object.fromEntries(keys.map((key) => [key, element])),
    // An answer of the log holds for all attempts, a refusal of a node for one.
    outcome: done !== undefined
      ? "done"
      : isUnknown && result === undefined
      ? "unknown"
      : "refused",
    startMs,
    endMs: done === undefined ? Infinity : scheduler.nowMs,
    version: done?.version,
  };
  notes.appends.push(event);
}

/**
 * Sends two transactions at once, of which each reads or checks the lists that the other appends to. The lists are new,
 * because transactions on keys with a recent conflict run in rounds, and never rely on locks of their own.
 */
async function raceOnNewLists(
  stage: ClusterStage,
  member: SimMember,
  client: ListClient,
): Promise<void> {
  const { random, kind } = stage;
  const sides = ["a", "b"].map((side) => {
    const length = drawSize(random, 1, Math.ceil(kind.keysPerTransactionMax / 2));
    return Array.from(
      { length },
      (_, at) => `${listPrefix}${client.id}.${client.count}/${side}${at}`,
    );
  });
  await Promise.all(sides.map((keys, side) => {
    const others = sides[1 - side];
    const [reads, absent] = random.below(2) === 0 ? [others, []] : [[], others];
    const checks = absent.map((key) => ({ key, version: null }));
    const found = textsOf(absent, []);
    client.count++;
    return append(stage, memberOf(stage) ?? member, { client, keys, reads, checks, found });
  }));
}

/** Appends if lists are still as somebody has read them, however stale that was. */
async function appendToSeen(
  stage: ClusterStage,
  member: SimMember,
  client: ListClient,
): Promise<void> {
  const keys = drawLists(stage);
  const freshness = drawFreshness(stage, client);
  const read = await ask(
    stage,
    member,
    (node) => node.database.getMany(keys, { ...member.deadline(requestMs), freshness }),
  );
  if (read === undefined) return;
  const checks = keys.map((key, index) => ({ key, version: read.values[index]?.version ?? null }));
  await append(stage, memberOf(stage) ?? member, {
    client,
    found: textsOf(keys, read.values),
    checks,
  });
}

async function readOne(stage: ClusterStage, member: SimMember, client: ListClient): Promise<void> {
  const [key] = drawLists(stage);
  const startMs = stage.scheduler.nowMs;
  const read = await askInTime(
    stage,
    member,
    (node) => node.database.get(key, member.deadline(requestMs)),
  );
  if (read === undefined) return;
  noteRead(stage, client, { reads: { [key]: textOf(read.value) }, startMs });
}

/** Reads lists at one version, now or a while ago. */
async function readMany(stage: ClusterStage, member: SimMember, client: ListClient): Promise<void> {
  const keys = drawLists(stage);
  const freshness = drawFreshness(stage, client);
  const { nowMs } = stage.scheduler;
  const read = await askInTime(
    stage,
    member,
    (node) => node.database.getMany(keys, { ...member.deadline(requestMs), freshness }),
    freshness,
  );
  if (read === undefined) return;
  const { values, version } = read;
  // A node measures the bound on its own clock, which may run slow.
  const boundMs = 1.1 * (freshness?.maxStalenessMicros ?? Infinity) / 1_000;
  const startMs = freshness === undefined ? nowMs : nowMs - boundMs;
  noteRead(stage, client, { reads: textsOf(keys, values), startMs, version });
}

/** Reads all lists that are in use as a range. One that is not there is empty. */
async function readAll(stage: ClusterStage, member: SimMember, client: ListClient): Promise<void> {
  const round = roundOf(stage);
  const startMs = stage.scheduler.nowMs;
  const options = { ...member.deadline(requestMs), limit: stage.kind.keyCount };
  const read = await askInTime(
    stage,
    member,
    (node) => scanToLimit(node.database, prefixRange(round), options),
  );
  if (read === undefined) return;
  const { entries, version } = read;
  const reads = {
    ...textsOf(listsOf(stage, round), []),
    ...textsOf(entries.map(({ key }) => key), entries),
  };
  noteRead(stage, client, { reads, startMs, version });
}

function noteRead(
  { notes, scheduler }: ClusterStage,
  client: ListClient,
  told: Pick<AppendEvent, "reads" | "startMs" | "version">,
): void {
  client.session = Math.max(client.session, told.version ?? 0);
  const { id } = client;
  notes.appends.push({
    ...told,
    client: id,
    appends: {},
    outcome: "done",
    endMs: scheduler.nowMs,
  });
}

/** Reads all lists that ever were, at one version, once no client asks any more. */
export async function readFinalLists(
  member: SimMember,
  { scheduler, events }: {
    readonly scheduler: { readonly nowMs: number };
    readonly events: readonly AppendEvent[];
  },
): Promise<AppendEvent> {
  const startMs = scheduler.nowMs;
  const reads: Record<string, string> = {};
  for (const { appends } of events) for (const key of Object.keys(appends)) reads[key] = "";
  const { entries, version } = await finalRead(
    member,
    (database, deadline) =>
      scanToLimit(database, prefixRange(listPrefix), { ...deadline, limit: allKeys }),
  );
  Object.assign(reads, textsOf(entries.map(({ key }) => key), entries));
  const endMs = scheduler.nowMs;
  return { client: 0, reads, appends: {}, outcome: "done", startMs, endMs, version };
}
