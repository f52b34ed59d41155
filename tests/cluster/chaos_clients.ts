/**
 * Clients that ask a cluster over HTTP, each one thing at a time, and note what they were told.
 *
 * Four kinds of work, each with its own judgement (`chaos_lists.ts` has more):
 *
 *  - registers: read, write, compare and set, delete of a few hot keys, every value unique;
 *  - a set: every client adds keys of its own, and what was acknowledged must be there in the end;
 *  - a counter: every client adds one with an `Idempotency-Key` until it is told that it was done, so
 *    that a retry which counts twice shows;
 *  - accounts: a client takes one from an account and adds it to another. So whoever reads all of them finds
 *    that their sum is zero.
 *
 * What a client could not know is noted as unknown: a connection that broke, a 504 that says so.
 *
 * @module
 */
import type { Random } from "../../storage/env/mod.ts";
import type { AppendEvent } from "../sim/shards/list_append.ts";
import type { NodeProcess } from "./node_process.ts";

/** One thing that a client asked of a register. Times are of one monotonic clock. */
export interface RegisterEvent {
  readonly client: number;
  readonly key: string;
  readonly operation:
    | { readonly kind: "read"; readonly value: string | undefined }
    | { readonly kind: "write"; readonly value: string }
    | { readonly kind: "delete" }
    | { readonly kind: "cas"; readonly from: string; readonly to: string };
  readonly outcome: "done" | "refused" | "unknown";
  readonly startMs: number;
  /** Infinity where nothing is known. */
  readonly endMs: number;
}

/** The subject of a rule. */
export type Subject =
  | "service"
  | "progress"
  | "answers"
  | "registers"
  | "etcd"
  | "set"
  | "counter"
  | "accounts"
  | "ring"
  | "sessions"
  | "lists"
  | "watch"
  | "copies"
  | "archive"
  | "moments";

/** The subject of a rule of the profile with all features. */
export type FeatureSubject =
  | "shards"
  | "indexes"
  | "partitions"
  | "queue"
  | "expiry"
  | "tokens"
  | "link"
  | "standby"
  | "encryption";

/** The whole cluster at one version, as a client saw it. */
export interface Moment {
  readonly versionstamp: string;
  /** Each entry of the list as a line of JSON. */
  readonly text: string;
}

/** Notes of all clients. */
export interface ChaosNotes {
  readonly registers: RegisterEvent[];
  /** Keys of the set that were acknowledged. */
  readonly added: Set<string>;
  /** Keys of the set that may be there. */
  readonly perhapsAdded: Set<string>;
  /** Acknowledged additions, and those that may have happened besides. */
  counted: number;
  perhapsCounted: number;
  /** Count of each status; 0 is a broken connection. */
  readonly statuses: Map<number, number>;
  /** Calls of etcd's API, by transport, method and result, such as `gRPC Put: OK`. */
  readonly etcdCalls: Map<string, number>;
  /** Answers that no cluster should give. */
  readonly wrongs: [Subject | FeatureSubject, string][];
  /** Answers that clients have judged by themselves. */
  readonly looks: Record<"accounts" | "ring" | "sessions", number>;
  readonly appends: AppendEvent[];
  /** Commits to the lists, as the watch has told them. */
  readonly watched: { version: number; lists: Record<string, string> }[];
  readonly moments: Moment[];
}

/** State that all clients share. */
export interface ChaosStage {
  readonly nodes: () => readonly NodeProcess[];
  readonly notes: ChaosNotes;
  readonly random: Random;
  /** Used in place of the root token of the nodes. */
  token?: string;
  isOver: boolean;
}

/** The key of the counter. */
export const counterKey = "chaos/counter";
/** Prefix of the keys of the set. */
export const setPrefix = "chaos/set/";
/** Sorts after all other keys. Moments leave it out: its keys are bulk load, or expire before a restore. */
export const transientPrefix = "~";
const accountPrefix = "chaos/account/";
const accountCount = 8;
const registerCount = 6;

const timeoutText = "4s";
/** The time after which a client gives up a request. */
export const requestMsMax = 6_000;
/**
 * `fetch` sends a request again if a connection of its pool closes without an answer. A node whose front has ended
 * takes it, and the client would hear only of the second one. So each write has a new connection.
 */
export const unpooled: Deno.HttpClient = Deno.createHttpClient({ poolMaxIdlePerHost: 0 });

/** Notes without anything in them. */
export function noNotes(): ChaosNotes {
  return {
    registers: [],
    added: new Set(),
    perhapsAdded: new Set(),
    counted: 0,
    perhapsCounted: 0,
    statuses: new Map(),
    etcdCalls: new Map(),
    wrongs: [],
    looks: { accounts: 0, ring: 0, sessions: 0 },
    appends: [],
    watched: [],
    moments: [],
  };
}

interface Answered {
  readonly status: number;
  readonly body: string;
  readonly etag: string | null;
  readonly session?: string | null;
  readonly code: string;
}

/** A step of a client. No other has the same numbers. */
export interface Step {
  readonly client: number;
  readonly count: number;
}

/** Returns the key of a random register. */
export function anyRegister({ random }: ChaosStage): string {
  return `chaos/register/${random.below(registerCount)}`;
}

export async function useRegister(stage: ChaosStage, { client, count }: Step): Promise<void> {
  const key = anyRegister(stage);
  const choice = stage.random.below(10);
  const value = `${client}.${count}`;
  if (choice < 4) {
    await read(stage, client, key);
  } else if (choice < 7) {
    await change(stage, { client, key, operation: { kind: "write", value } });
  } else if (choice < 9) {
    const found = await read(stage, client, key);
    if (found?.value === undefined) return;
    const operation = { kind: "cas", from: found.value, to: value } as const;
    await change(stage, { client, key, operation, etag: found.etag });
  } else {
    await change(stage, { client, key, operation: { kind: "delete" } });
  }
}

async function read(
  stage: ChaosStage,
  client: number,
  key: string,
): Promise<{ value: string | undefined; etag: string } | undefined> {
  const startMs = performance.now();
  const answered = await ask(stage, "GET", key, {});
  const endMs = performance.now();
  if (answered.status !== 200 && answered.status !== 404) return undefined;
  const value = answered.status === 200 ? answered.body : undefined;
  const operation = { kind: "read", value } as const;
  stage.notes.registers.push({ client, key, operation, outcome: "done", startMs, endMs });
  return { value, etag: answered.etag ?? "" };
}

async function change(
  stage: ChaosStage,
  given: {
    client: number;
    key: string;
    operation: Exclude<RegisterEvent["operation"], { kind: "read" }>;
    etag?: string;
  },
): Promise<void> {
  const { client, key, operation, etag } = given;
  const method = operation.kind === "delete" ? "DELETE" : "PUT";
  const body = operation.kind === "delete"
    ? undefined
    : operation.kind === "cas"
    ? operation.to
    : operation.value;
  const headers: Record<string, string> = etag === undefined ? {} : { "if-match": etag };
  const startMs = performance.now();
  const answered = await ask(stage, method, key, { body, headers });
  const outcome = outcomeOf(answered);
  const endMs = outcome === "unknown" ? Infinity : performance.now();
  stage.notes.registers.push({ client, key, operation, outcome, startMs, endMs });
}

export async function addToSet(stage: ChaosStage, { client, count }: Step): Promise<void> {
  const key = `${setPrefix}${client}.${count}`;
  const outcome = outcomeOf(await ask(stage, "PUT", key, { body: "x" }));
  if (outcome === "done") stage.notes.added.add(key);
  if (outcome === "unknown") stage.notes.perhapsAdded.add(key);
}

/** Retries with the same key until it is told: a failover in between must not count twice. */
export async function addToCounter(stage: ChaosStage, { client, count }: Step): Promise<void> {
  const headers = {
    "idempotency-key": `chaos-${client}-${count}`,
    "content-type": "application/json",
  };
  const mutations = [{ op: "add", key: counterKey, value: 1 }];
  const body = JSON.stringify({ mutations });
  stage.notes.perhapsCounted++;
  for (let attempt = 0; attempt < 20; attempt++) {
    const answered = await ask(stage, "POST", "", { body, headers, path: "/v1/txn" });
    if (outcomeOf(answered) === "done") {
      stage.notes.counted++;
      stage.notes.perhapsCounted--;
      return;
    }
  }
}

export async function moveBetweenAccounts(
  stage: ChaosStage,
  { client, count }: Step,
): Promise<void> {
  const from = stage.random.below(accountCount);
  const to = (from + 1 + stage.random.below(accountCount - 1)) % accountCount;
  const mutations = [
    { op: "add", key: `${accountPrefix}${from}`, value: -1 },
    { op: "add", key: `${accountPrefix}${to}`, value: 1 },
  ];
  const headers = {
    "idempotency-key": `chaos-move-${client}-${count}`,
    "content-type": "application/json",
  };
  const body = JSON.stringify({ mutations });
  const { status } = await ask(stage, "POST", "", { body, headers, path: "/v1/txn" });
  // Nobody else writes them, so only the cluster can refuse.
  if (status >= 400 && status < 500 && status !== 429) {
    stage.notes.wrongs.push(["accounts", `A move between accounts was answered ${status}`]);
  }
}

export async function sumAccounts(stage: ChaosStage): Promise<void> {
  await sumAccountsAt(stage, "linearizable");
}

/** Checks that a list of the accounts shows only complete transfers. */
export async function sumAccountsAt(stage: ChaosStage, consistency: string): Promise<void> {
  const path = `/v1/kv?prefix=${accountPrefix}&consistency=${consistency}`;
  const { status, body } = await ask(stage, "GET", "", { path });
  if (status !== 200) return;
  const { entries } = JSON.parse(body) as { entries: { value: number }[] };
  const sum = entries.reduce((total, { value }) => total + value, 0);
  stage.notes.looks.accounts++;
  if (sum !== 0) stage.notes.wrongs.push(["accounts", `The accounts have ${sum}: ${body}`]);
}

export async function ask(
  stage: ChaosStage,
  method: string,
  key: string,
  given: { body?: string; headers?: Record<string, string>; path?: string },
): Promise<Answered> {
  const nodes = stage.nodes();
  const node = nodes[stage.random.below(nodes.length)];
  const path = given.path ?? `/v1/kv/${key}`;
  try {
    const response = await node.ask(path, {
      method,
      body: given.body,
      headers: {
        ...given.headers,
        "ankylo-timeout": timeoutText,
        ...stage.token && { authorization: `Bearer ${stage.token}` },
      },
      signal: AbortSignal.timeout(requestMsMax),
      ...method !== "GET" && { client: unpooled },
    });
    const body = await response.text();
    const { status } = response;
    note(stage, status);
    if (status >= 500 && ![503, 504, 507].includes(status)) {
      stage.notes.wrongs.push(["answers", `${method} ${path}: ${status} ${body}`]);
    }
    if (status === 401) stage.notes.wrongs.push(["answers", `A valid token was rejected: ${body}`]);
    // A node that refuses at once would get most of the requests.
    if (status >= 500 || status === 429) await sleep(100);
    const code = status >= 400 ? codeOf(body) : "";
    const { headers } = response;
    return {
      status,
      body,
      etag: headers.get("etag"),
      session: headers.get("ankylo-session"),
      code,
    };
  } catch {
    note(stage, 0);
    await sleep(100);
    return { status: 0, body: "", etag: null, code: "" };
  }
}

export function sleep(durationMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, durationMs));
}

function note({ notes: { statuses } }: ChaosStage, status: number): void {
  statuses.set(status, (statuses.get(status) ?? 0) + 1);
}

function outcomeOf({ status, code }: Answered): RegisterEvent["outcome"] {
  if (status >= 200 && status < 300) return "done";
  if (status === 0 || (status >= 500 && code === "outcome_unknown")) return "unknown";
  // A failure of the server's that does not say that nothing was applied.
  return status === 500 ? "unknown" : "refused";
}

function codeOf(body: string): string {
  try {
    return String((JSON.parse(body) as { code?: unknown }).code ?? "");
  } catch {
    return "";
  }
}
