/**
 * The application over a real node that can be given conflicts.
 *
 * @module
 */
import { appConfig } from "../../../server/requests/context/context.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { ConflictingCluster } from "../sharding/conflicting_cluster.ts";
import { application } from "./application.ts";
import { idleNode, lonePeers } from "./harness.ts";
import { MemoryCluster } from "./memory_cluster.ts";
import { withNode } from "./real_node.ts";

/** A linked cluster behind a port. */
export interface ConflictingApp {
  readonly east: ConflictingCluster;
  readonly url: string;
  /** Sends a request. A body goes as JSON. The answer has been read. */
  send(method: string, path: string, body?: unknown, headers?: Record<string, string>): Promise<{
    readonly status: number;
    readonly headers: Headers;
    readonly body: ReturnType<JSON["parse"]>;
  }>;
}

/** Runs a test on the cluster `east`, which knows of `west`. */
export function withConflicts(test: (app: ConflictingApp) => Promise<void>): Promise<void> {
  return withNode(async ({ node: { database }, clock }) => {
    const closing = new AbortController();
    const idle = idleNode();
    const clusters = [{ name: "west", url: "https://west" }];
    const list = () => Promise.resolve({ name: "east", links: [], clusters, droppedCount: 0 });
    const { handle: answer } = application({
      ...{ database, clock, logger: silentLogger, config: appConfig(), closing: closing.signal },
      cluster: new MemoryCluster(),
      peers: lonePeers(clock),
      node: { ...idle, links: { ...idle.links, list } },
      onFatal(error) {
        throw error;
      },
    });
    await using listener = Deno.serve({ port: 0, hostname: "127.0.0.1", onListen() {} }, answer);
    const url = `http://127.0.0.1:${listener.addr.port}`;
    const east = new ConflictingCluster(
      database,
      () => ({ deadlineMs: clock.monotonicMs() + 30_000 }),
    );
    const send: ConflictingApp["send"] = async (method, path, json, given) => {
      const init = {
        method,
        body: JSON.stringify(json),
        headers: { "content-type": "application/json", ...given },
      };
      const response = await answer(new Request(url + path, init));
      const { status, headers } = response;
      const text = await response.text();
      return {
        status,
        headers,
        body: headers.get("content-type")?.includes("json") ? JSON.parse(text) : text,
      };
    };
    try {
      await east.link();
      await test({ east, url, send });
    } finally {
      closing.abort();
    }
  });
}
