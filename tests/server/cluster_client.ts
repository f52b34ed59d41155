/**
 * The application over a node of a cluster in virtual time.
 *
 * @module
 */
import { buildApp } from "../../server/app.ts";
import { RequestServer } from "../../server/middleware/serve.ts";
import type { ArchivedCluster } from "../sharding/backup/archive_fixture.ts";
import { harness } from "./harness.ts";

/** Returns a `fetch` that the node `a` answers. The caller lets the time pass. */
export function fetchOf(cluster: ArchivedCluster): typeof fetch {
  const { node: { database }, clock } = cluster.member();
  const server = new RequestServer({ ...harness().server.context, database, clock });
  const app = buildApp(server.context, server);
  return async (input, init) => await app.fetch(new Request(input, init));
}

/** Returns a function that asks the node `a`, and lets time pass until the answer is there. */
export function clientOf(cluster: ArchivedCluster) {
  const fetch = fetchOf(cluster);
  const start = async (method: string, path: string, init?: RequestInit) => {
    const answer = await fetch(`http://127.0.0.1${path}`, { ...init, method });
    const text = await answer.text();
    return { status: answer.status, body: text === "" ? undefined : JSON.parse(text) };
  };
  const send: typeof start = (...asked) => cluster.world.scheduler.until(start(...asked));
  return Object.assign(send, { start });
}
