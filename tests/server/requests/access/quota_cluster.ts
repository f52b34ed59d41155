/**
 * Nodes in virtual time that enforce quotas, with a count of what they report.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { createHash } from "node:crypto";
import { UsageMeters } from "../../../../server/node/usage_meters.ts";
import { appConfig } from "../../../../server/requests/context/context.ts";
import { clientOf } from "../../../support/server/cluster_client.ts";
import { idleNode } from "../../../support/server/harness.ts";
import { ArchivedCluster, type ArchivedOptions } from "../../backup/archive_fixture.ts";

/** A cluster whose nodes serve HTTP. */
export class QuotaCluster implements AsyncDisposable {
  readonly cluster: ArchivedCluster;
  /** The JSON of all requests for usage, and of their responses. */
  exchangedBytes = 0;
  /** A member that is connected, but takes too long to report. */
  slowName: string | undefined;
  readonly #instanceCountMax: number | undefined;
  readonly #nodes = new Map<
    string,
    { send: ReturnType<typeof clientOf>; closing: AbortController }
  >();
  #valueCount = 0;

  private constructor(cluster: ArchivedCluster, instanceCountMax: number | undefined) {
    this.#instanceCountMax = instanceCountMax;
    this.cluster = cluster;
  }

  static async open(
    names: readonly string[],
    { instanceCountMax, ...options }: ArchivedOptions & { instanceCountMax?: number },
  ): Promise<QuotaCluster> {
    const opened = new QuotaCluster(
      ArchivedCluster.closed(names, { segmentSizeBytes: 4_194_304, ...options }),
      instanceCountMax,
    );
    await opened.cluster.start(names.map((name) => [name, undefined]), { isArchiving: false });
    await opened.cluster.run(1_500);
    for (const name of names) opened.#serve(name);
    return opened;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { closing } of this.#nodes.values()) closing.abort();
    await this.cluster[Symbol.asyncDispose]();
  }

  kill(name: string): ReturnType<ArchivedCluster["kill"]> {
    this.#nodes.get(name)?.closing.abort();
    return this.cluster.kill(name);
  }

  /** Cuts the power of all nodes, and starts them again. */
  async restart(): Promise<void> {
    const { names } = this.cluster;
    await this.cluster.start(names.map((name) => [name, this.kill(name)]), { isArchiving: false });
    for (const name of names) this.#serve(name);
  }

  send(
    method: string,
    path: string,
    { json, at = "a", authorization = "Bearer r", timeout = "5s" }: {
      timeout?: string;
      json?: unknown;
      at?: string;
      authorization?: string;
    } = {},
  ): ReturnType<ReturnType<typeof clientOf>> {
    const node = this.#nodes.get(at);
    if (node === undefined) throw new Error(`${at} does not run`);
    const headers = {
      authorization,
      "content-type": "application/json",
      "ankylo-timeout": timeout,
    };
    return node.send(method, path, { headers, body: JSON.stringify(json) });
  }

  /** Sends a request that must succeed, and returns its body. */
  async must(method: string, path: string, json?: unknown) {
    const { status, body } = await this.send(method, path, { json });
    equal(status < 300, true, JSON.stringify(body));
    return body;
  }

  setQuota(prefix: string, bytes: number) {
    return this.must("PUT", `/v1/admin/quotas?prefix=${prefix}`, { bytes });
  }

  /** Writes keys whose values hardly compress. */
  async fill(keys: readonly string[], length: number, more: object = {}): Promise<void> {
    for (let start = 0; start < keys.length; start += 250) {
      const mutations = keys.slice(start, start + 250).map((key) => {
        const value = createHash("shake128", { outputLength: length })
          .update(String(this.#valueCount++)).digest("base64").slice(0, length);
        return { op: "set", key, value, ...more };
      });
      await this.must("POST", "/v1/txn", { mutations });
    }
  }

  /** Returns the status of a small write under a prefix. */
  async probe(prefix: string, at = "a"): Promise<number> {
    return (await this.send("PUT", `/v1/kv/${prefix}probe`, { json: 1, at })).status;
  }

  #serve(nodeName: string): void {
    const { node, clock } = this.cluster.member(nodeName);
    const closing = new AbortController();
    const instanceCountMax = this.#instanceCountMax;
    const meters = instanceCountMax === undefined ? undefined : new UsageMeters({
      ...{ clock, name: nodeName, instanceCountMax },
      shards: () => node.parts.shards,
      quotas: () => node.cluster.access.quotas,
    });
    const send = clientOf(this.cluster, {
      ...{ database: node.database, cluster: node.cluster, peers: node.peers, clock },
      node: idleNode({
        quotaUsage: async (question) => {
          if (nodeName === this.slowName) await clock.sleep(3_000);
          const reports = await (meters?.report(question) ?? node.quotaUsage(question));
          this.exchangedBytes += JSON.stringify([question, reports]).length;
          return reports;
        },
      }),
      config: appConfig({ nodeName, tokens: [{ name: "root", token: "r" }] }),
      closing: closing.signal,
    });
    this.#nodes.set(nodeName, { send, closing });
  }
}
