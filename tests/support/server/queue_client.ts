/**
 * A client of the queue `jobs`.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import type { Harness } from "./harness.ts";

/** An item that a worker got. */
export interface Taken {
  readonly id: string;
  readonly jobId?: string;
  readonly value: string;
  readonly tries: number;
  readonly until: string;
  readonly reason?: string;
}

/** Lets requests get to where they wait. */
export async function settled(): Promise<void> {
  for (let turn = 0; turn < 200; turn++) await Promise.resolve();
}

/** Puts an item as `curl -d` does, and returns its id. */
export async function add(
  h: Harness,
  value: string,
  query = "",
  headers: Record<string, string> = {},
): Promise<string> {
  const type = { "content-type": "application/x-www-form-urlencoded", ...headers };
  const answer = await h.send("POST", `/v1/queue/jobs${query}`, { body: value, headers: type });
  equal(answer.status, 200);
  return (await answer.json()).id;
}

/** Takes an item; undefined if nothing is due. */
export async function take(h: Pick<Harness, "send">, query = ""): Promise<Taken | undefined> {
  const answer = await h.send("POST", `/v1/queue/jobs/take${query}`);
  if (answer.status === 204) return undefined;
  equal(answer.status, 200, await answer.clone().text());
  return await answer.json();
}

/** Ends an item. Returns false if it is not the worker's any more. */
export async function end(h: Harness, id: string | undefined): Promise<boolean> {
  return (await (await h.send("DELETE", `/v1/queue/jobs/${id}`)).json()).deleted;
}

/** Sends a request that must succeed, and returns its JSON. */
export async function json(
  h: Pick<Harness, "send">,
  request: string,
  { body, key }: { readonly body?: unknown; readonly key?: string } = {},
): Promise<ReturnType<JSON["parse"]>> {
  const [method, path] = request.split(" ");
  const headers = { "content-type": "application/json", ...key && { "idempotency-key": key } };
  const answer = await h.send(method, path, { body: JSON.stringify(body), headers });
  const text = await answer.text();
  equal(answer.status, 200, text);
  return JSON.parse(text);
}

/** Returns the numbers of ready, delayed, leased and dead items. */
export async function depth(h: Pick<Harness, "send">, query = ""): Promise<number[]> {
  const { ready, delayed, leased, dead } = await json(h, `GET /v1/queue/jobs${query}`);
  return [ready, delayed, leased, dead];
}

/** Takes all available items. */
export async function takeAll(h: Pick<Harness, "send">, queue = "jobs"): Promise<Taken[]> {
  const answer = await h.send("POST", `/v1/queue/${queue}/take?limit=1000`);
  return answer.status === 204 ? [] : (await answer.json()).items;
}
