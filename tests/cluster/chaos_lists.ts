/**
 * Work of a chaos run over many keys, which the checkers of the simulator judge: transactions on lists, a watch
 * of them, a ring that is read in pages, and sessions.
 *
 * @module
 */
import { connect } from "../../client/mod.ts";
import type { AppendEvent } from "../sim/shards/list_append.ts";
import { firstRing, type RingPage, ringPrefix, turnRing, whyNoRing } from "../sim/shards/ring.ts";
import { ask, type ChaosStage, type Step } from "./chaos_clients.ts";

export const listPrefix = "chaos/list/";

/** Lists in use at one time. After so many transactions others take their place: none gets long. */
const listCount = 5;
const listEventCount = 80;

/** A page of `GET /v1/kv`. */
export interface Page {
  readonly entries: readonly { key: string; value: string; versionstamp: string }[];
  readonly cursor: string | null;
  readonly versionstamp: string;
}

export function versionOf(versionstamp: string): number {
  return parseInt(versionstamp.slice(0, 16), 16);
}

/** Reads some lists and appends to some, in one transaction. */
export async function appendToLists(stage: ChaosStage, step: Step): Promise<void> {
  const { notes, random } = stage;
  const round = `${listPrefix}${Math.floor(notes.appends.length / listEventCount)}/`;
  const draw = () => [...new Set([0, 1].map(() => round + random.below(listCount)))];
  const [keys, reads] = [draw(), draw()];
  const value = `${step.client}.${step.count} `;
  const mutations = keys.map((key) => ({ op: "append", key, value }));
  const appends = Object.fromEntries(keys.map((key) => [key, value]));
  const sent = { client: step.client, appends, startMs: performance.now() };
  const { status, body } = await transact(stage, { step, mutations, reads });
  let event: AppendEvent = { ...sent, reads: {}, outcome: "unknown", endMs: Infinity };
  if (status === 200) {
    const answer = JSON.parse(body);
    event = {
      ...sent,
      reads: Object.fromEntries(reads.map((key, index) => [key, answer.reads[index]?.value ?? ""])),
      outcome: "done",
      endMs: performance.now(),
      version: versionOf(answer.versionstamp),
    };
  }
  notes.appends.push(event);
}

/** Notes every change of the lists after a versionstamp, on any node, until the signal. */
export async function watchLists(
  { nodes, notes }: ChaosStage,
  { from, signal }: { readonly from: string; readonly signal: AbortSignal },
): Promise<void> {
  // Members come and go, so each try goes to the next of those that there are.
  let tryCount = 0;
  await using db = connect("http://cluster", {
    timeout: "10m",
    fetch: (url, init) => {
      const { pathname, search } = new URL(String(url));
      return nodes()[tryCount++ % nodes().length].ask(pathname + search, init);
    },
  });
  try {
    for await (const change of db.watch({ prefix: listPrefix }, { from, signal })) {
      if (change.type === "drop") throw new Error(`Nobody has dropped ${change.prefix}`);
      const version = versionOf(change.version);
      const last = notes.watched.at(-1);
      const text = change.type === "set" ? String(change.value) : change.type;
      if (last?.version === version && !(change.key in last.lists)) last.lists[change.key] = text;
      else notes.watched.push({ version, lists: { [change.key]: text } });
    }
  } catch (error) {
    if (!signal.aborted) notes.wrongs.push(["watch", String(error)]);
  }
}

/** Writes the first ring. @returns Its versionstamp; undefined if it has to be tried again. */
export async function makeRing(stage: ChaosStage): Promise<string | undefined> {
  const mutations = firstRing().map(({ key, text }) => ({ op: "set", key, value: text }));
  const { status, body } = await transact(stage, { step: { client: -1, count: 0 }, mutations });
  return status === 200 ? JSON.parse(body).versionstamp : undefined;
}

/** Reads the ring, each page on any node, and turns it unless somebody else has. */
export async function useRing(stage: ChaosStage, step: Step): Promise<void> {
  const pages: RingPage[] = [];
  const stamps = new Map<string, string>();
  for (let query = `prefix=${ringPrefix}&limit=5`;;) {
    const { status, body } = await ask(stage, "GET", "", { path: `/v1/kv?${query}` });
    if (status !== 200) return;
    const { entries, cursor, versionstamp }: Page = JSON.parse(body);
    for (const entry of entries) stamps.set(entry.key, entry.versionstamp);
    const texts = entries.map(({ key, value }) => ({ key, text: value }));
    pages.push({ version: versionOf(versionstamp), entries: texts });
    if (cursor === null) break;
    query = `cursor=${cursor}`;
  }
  stage.notes.looks.ring++;
  const why = whyNoRing(pages);
  if (why !== undefined) return void stage.notes.wrongs.push(["ring", why]);
  const changes = turnRing(stage.random, pages.flatMap(({ entries }) => entries));
  await transact(stage, {
    step,
    checks: changes.map(({ key }) => ({ key, versionstamp: stamps.get(key) ?? null })),
    mutations: changes.map(({ key, text }) => ({ op: text ? "set" : "delete", key, value: text })),
  });
}

/** Writes a key, and reads it in its session from the copy of any node. */
export async function readOwnWrite(stage: ChaosStage, { client, count }: Step): Promise<void> {
  const key = `chaos/session/${client}.${count}`;
  const written = await ask(stage, "PUT", key, { body: "x" });
  if (written.status !== 200) return;
  const headers = { "ankylo-session": written.session ?? "" };
  const { status } = await ask(stage, "GET", `${key}?consistency=eventual`, { headers });
  if (status === 200) stage.notes.looks.sessions++;
  if (status === 404) stage.notes.wrongs.push(["sessions", `The writer of ${key} did not find it`]);
}

function transact(
  stage: ChaosStage,
  { step, ...parts }: { step: Step; mutations: object[]; checks?: object[]; reads?: string[] },
) {
  const headers = {
    "idempotency-key": `chaos-${step.client}-${step.count}`,
    "content-type": "application/json",
  };
  return ask(stage, "POST", "", { body: JSON.stringify(parts), headers, path: "/v1/txn" });
}
