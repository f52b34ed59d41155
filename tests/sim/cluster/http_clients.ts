/**
 * Clients of the HTTP applications of a simulated cluster: they ask any node, witnesses and routers too, over
 * connections that break.
 *
 * Registers are judged together with those of the clients below HTTP. Two counters show that nothing
 * happens twice: one whose additions have no identity, and are sent once; one whose additions have an
 * `Idempotency-Key`, and are sent again and again, sometimes while the one before is still under way.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { RegisterEvent } from "../../cluster/chaos_clients.ts";
import { type ClusterStage, drawRegister, sleep, think } from "./cluster_clients.ts";
import { finalRead } from "./final_read.ts";
import { type Broken, HttpConnections, type HttpRequest } from "./http_door.ts";
import type { SimMember } from "./sim_member.ts";

/** Additions to one counter. */
interface Tally {
  /** Those that were acknowledged. */
  doneCount: number;
  /** Those that may have happened. */
  perhapsCount: number;
}

/** Notes of one client. */
export interface HttpNotes {
  /** Additions without an identity. */
  readonly once: Tally;
  /** Additions that are repeated under their identity. */
  readonly repeated: Tally;
  /** Requests that were answered. */
  answerCount: number;
}

interface Client {
  readonly name: string;
  readonly id: number;
  readonly stage: ClusterStage;
  readonly connections: HttpConnections;
  readonly notes: HttpNotes;
  count: number;
}

interface Answer {
  readonly status: number;
  readonly etag: string | null;
  readonly text: string;
}

const attemptCountMax = 12;
/** Answers after which nothing was done. */
const refusals: ReadonlySet<number> = new Set([400, 404, 408, 409, 412, 429, 503, 507]);
const headers = { "ankylo-timeout": "3s", "content-type": "text/plain" };
const keyOfOnce = (name: string) => `once/${name}`;
const keyOfRepeated = (name: string) => `repeated/${name}`;

/** Asks until the stage is over. */
export async function runHttpClient(stage: ClusterStage, id: number): Promise<HttpNotes> {
  const { scheduler, random } = stage;
  const client: Client = {
    name: `h${id}`,
    id,
    stage,
    connections: new HttpConnections(scheduler, random.fork(`http ${id}`)),
    notes: {
      once: { doneCount: 0, perhapsCount: 0 },
      repeated: { doneCount: 0, perhapsCount: 0 },
      answerCount: 0,
    },
    count: 0,
  };
  while (!stage.isOver) {
    await think(stage, random.below(stage.kind.thinkMsMax));
    client.count++;
    const choice = random.below(10);
    if (choice < 5) await useRegister(client);
    else if (choice < 8) await addOnce(client);
    else await addRepeatedly(client);
  }
  return client.notes;
}

/** Checks the counters of a client at any node that is well. @throws if something happened twice, or is lost. */
export async function judgeHttp(id: number, notes: HttpNotes, member: SimMember): Promise<void> {
  const tallies = [[keyOfOnce(`h${id}`), notes.once], [keyOfRepeated(`h${id}`), notes.repeated]];
  for (const [key, { doneCount, perhapsCount }] of tallies as [string, Tally][]) {
    const { value } = await finalRead(member, (database, deadline) => database.get(key, deadline));
    const count = value === undefined ? 0 : Number(new TextDecoder().decode(value.bytes));
    const isRight = count >= doneCount && count <= doneCount + perhapsCount;
    ok(isRight, `${key} is ${count}, after ${doneCount} additions and perhaps ${perhapsCount}`);
  }
}

/** Waits until a node answers a write and a read over HTTP, whatever its role. */
export async function answersHttp(stage: ClusterStage, member: SimMember): Promise<boolean> {
  const { door } = member;
  if (door === undefined) return false;
  const connections = new HttpConnections(stage.scheduler, stage.random.fork("mended"), 0);
  const target = "/v1/kv/mended";
  const put = await connections.send(door, { method: "PUT", target, headers, body: "x" });
  const got = await connections.send(door, { method: "GET", target, headers });
  return typeof put === "object" && put.status === 200 && typeof got === "object" &&
    got.status === 200;
}

async function useRegister(client: Client): Promise<void> {
  const { stage, id, count } = client;
  const { random } = stage;
  const key = drawRegister(stage);
  const target = `/v1/kv/${key}`;
  const value = `http${id}.${count}`;
  const choice = random.below(10);
  if (choice < 5) return void await read(client, key);
  if (choice < 8) {
    const request = { method: "PUT", target, headers, body: value };
    return void await write(client, request, { key, operation: { kind: "write", value } });
  }
  if (choice < 9) {
    const request = { method: "DELETE", target, headers };
    return void await write(client, request, { key, operation: { kind: "delete" } });
  }
  const found = await read(client, key);
  if (found?.status !== 200 || found.etag === null) return;
  const operation = { kind: "cas", from: found.text, to: value } as const;
  const conditional = { ...headers, "if-match": found.etag };
  const request = { method: "PUT", target, headers: conditional, body: value };
  await write(client, request, { key, operation });
}

async function read(client: Client, key: string): Promise<Answer | undefined> {
  const { stage, id } = client;
  const startMs = stage.scheduler.nowMs;
  const answer = await ask(client, { method: "GET", target: `/v1/kv/${key}`, headers });
  if (typeof answer !== "object") return undefined;
  const isFound = answer.status === 200;
  // A node that is not ready has said nothing about the key.
  if (!isFound && !answer.text.includes('"key_not_found"')) return undefined;
  stage.notes.registers.push({
    client: -id,
    key,
    operation: { kind: "read", value: isFound ? answer.text : undefined },
    outcome: "done",
    startMs,
    endMs: stage.scheduler.nowMs,
  });
  return answer;
}

async function write(
  client: Client,
  request: HttpRequest,
  { key, operation }: Pick<RegisterEvent, "key" | "operation">,
): Promise<void> {
  const { stage, id } = client;
  const startMs = stage.scheduler.nowMs;
  const outcome = outcomeOf(stage, await ask(client, request));
  const endMs = outcome === "unknown" ? Infinity : stage.scheduler.nowMs;
  stage.notes.registers.push({ client: -id, key, operation, outcome, startMs, endMs });
}

async function addOnce(client: Client): Promise<void> {
  const { stage, notes: { once }, name } = client;
  const outcome = outcomeOf(stage, await ask(client, addition(keyOfOnce(name))));
  if (outcome === "done") once.doneCount++;
  if (outcome === "unknown") once.perhapsCount++;
}

async function addRepeatedly(client: Client): Promise<void> {
  const { stage, notes: { repeated }, name, count } = client;
  const request = addition(keyOfRepeated(name), `${name}.${count}`);
  repeated.perhapsCount++;
  for (let attempt = 0; attempt < attemptCountMax && !stage.isOver; attempt++) {
    // A host may send a request again before it knows what has become of the first.
    const attempts = stage.random.below(4) === 0 ? [request, request] : [request];
    const answers = await Promise.all(attempts.map((each) => ask(client, each)));
    if (!answers.some((answer) => outcomeOf(stage, answer) === "done")) continue;
    repeated.doneCount++;
    repeated.perhapsCount--;
    return;
  }
}

function addition(key: string, identity?: string): HttpRequest {
  return {
    method: "POST",
    target: "/v1/txn",
    headers: {
      ...headers,
      "content-type": "application/json",
      ...(identity === undefined ? {} : { "idempotency-key": identity }),
    },
    body: JSON.stringify({ mutations: [{ op: "add", key, value: 1 }] }),
  };
}

/** Sends a request to any node that runs. */
async function ask(client: Client, request: HttpRequest): Promise<Answer | Broken> {
  const { stage, connections, notes } = client;
  const running = stage.members().flatMap(({ door }) => door === undefined ? [] : [door]);
  if (running.length === 0) {
    await sleep(stage, 100);
    return "unsent";
  }
  const answer = await connections.send(running[stage.random.below(running.length)], request);
  if (typeof answer !== "object") return answer;
  notes.answerCount++;
  const { status, text } = answer;
  // A table that cannot be read is nobody's mistake. Nothing was written then.
  const isExpected = [503, 504, 507].includes(status) || text.includes('"storage_failed"');
  if (status >= 500 && !isExpected) {
    stage.notes.wrongs.push(`${request.method} ${request.target} is ${status}: ${text}`);
  }
  return { status, text, etag: answer.headers.get("etag") };
}

function outcomeOf(stage: ClusterStage, answer: Answer | Broken): RegisterEvent["outcome"] {
  if (answer === "unsent") return "refused";
  if (answer === "unknown") return "unknown";
  const { status, text } = answer;
  if (status === 200) return "done";
  if (refusals.has(status) || /"(deadline_exceeded|storage_failed)"/.test(text)) return "refused";
  if (status !== 504) stage.notes.wrongs.push(`A write is ${status}: ${text}`);
  return "unknown";
}
