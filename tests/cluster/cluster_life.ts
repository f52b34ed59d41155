/**
 * Steps of the tests of a cluster's life: write, read, list members, wait for a condition.
 *
 * @module
 */
import { AssertionError, equal } from "node:assert/strict";
import type { ClusterPicture } from "./cluster_processes.ts";
import type { ClusterProcesses } from "./cluster_processes.ts";
import type { NodeProcess } from "./node_process.ts";

/** Asks over and over until the answer is yes. @throws where it never is. */
export async function until(
  what: string,
  ask: () => Promise<boolean>,
  { waitMsMax = 40_000, pollMs = 50 } = {},
): Promise<void> {
  const endMs = performance.now() + waitMsMax;
  while (!await ask()) {
    if (performance.now() > endMs) throw new Error(`Cannot wait longer for ${what}`);
    await new Promise((resolve) => setTimeout(resolve, pollMs));
  }
}

/** Repeats assertions about a view that leaves out whoever is slow to tell. @throws the last failure. */
export async function untilHolds(
  check: () => void | Promise<void>,
  patience?: Parameters<typeof until>[2],
): Promise<void> {
  let failure: unknown;
  await until("a view", () =>
    Promise.try(check).then(() => true, (error) => {
      failure = error;
      if (error instanceof AssertionError) return false;
      throw error;
    }), patience).catch(() => Promise.reject(failure));
}

/** Writes a value through a node; tried again while the node says that nothing was applied. */
export async function put(node: NodeProcess, key: string, value: string): Promise<void> {
  let answer = "";
  await until(`${node.setting.name} to take ${key}`, async () => {
    const response = await fetch(`${node.url}/v1/kv/${key}`, { method: "PUT", body: value });
    answer = await response.text();
    return response.status === 200;
  }).catch((error) => {
    throw new Error(`${String(error)}: ${answer}`);
  });
}

/** Reads a value through a node; undefined where there is none. */
export async function get(
  node: NodeProcess,
  key: string,
  query = "",
): Promise<string | undefined> {
  // On a busy machine an election may outlast the usual deadline.
  const headers = { "ankylo-timeout": "30s" };
  const response = await fetch(`${node.url}/v1/kv/${key}${query}`, { headers });
  const text = await response.text();
  if (response.status === 404) return undefined;
  equal(response.status, 200, text);
  return text;
}

/** Returns a member as a node sees it. */
export async function member(
  cluster: ClusterProcesses,
  node: NodeProcess,
  name: string,
): Promise<ClusterPicture["members"][number] | undefined> {
  return (await cluster.picture(node))?.members.find((other) => other.name === name);
}

/** Waits until a member takes part in some way, as a node sees it. */
export function untilState(
  cluster: ClusterProcesses,
  node: NodeProcess,
  wanted: { readonly name: string; readonly state: string | undefined },
): Promise<void> {
  const { name, state } = wanted;
  return until(
    `${name} to be ${state}`,
    async () => (await member(cluster, node, name))?.state === state,
  );
}

/** Has an administrator's verb done, also over an election or another change. @throws where it is refused. */
export async function administer(node: NodeProcess, verb: string, body: unknown): Promise<void> {
  let mayBeDone = false;
  await until(`the order to ${verb}`, async () => {
    const response = await fetch(`${node.url}/v1/admin/cluster/${verb}`, {
      method: "POST",
      body: JSON.stringify(body),
      headers: { "content-type": "application/json", "ankylo-timeout": "20s" },
    });
    const { code, detail } = await response.json();
    mayBeDone ||= code === "outcome_unknown";
    if (["no_leader", "outcome_unknown", "changing"].includes(code)) return false;
    // A second one is refused, if the first was done. The caller waits for its effect.
    const isSecond = mayBeDone && ["refused", "not_found"].includes(code);
    if (!isSecond) equal(response.status, 200, `${code}: ${detail}`);
    return true;
  });
}

/** Returns the kinds of all events so far, oldest first. */
export async function eventKinds(node: NodeProcess): Promise<string[]> {
  const response = await fetch(`${node.url}/v1/events?limit=1000`);
  const { events }: { events: { kind: string }[] } = await response.json();
  return events.map(({ kind }) => kind);
}
