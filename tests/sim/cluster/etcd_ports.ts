/**
 * The etcd gateways of a simulated cluster.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { etcdHandler } from "../../../server/api/etcd/service.ts";
import {
  type AppConfig,
  appConfig,
  type NodeView,
} from "../../../server/requests/context/context.ts";
import type { Handler } from "../../../server/requests/exchange/page_access.ts";
import type { Node } from "../../../server/node/mod.ts";
import { RequestServer } from "../../../server/requests/pipeline/request_server.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import type { Json } from "../../conformance/caller.ts";
import type { SimMember } from "./sim_member.ts";

type Options = Pick<RequestInit, "headers" | "signal">;

/** Serves the members of a headless cluster. A call to a member that dies never ends. */
export class EtcdPorts {
  readonly #handlers = new Map<Node, Handler>();
  readonly #closing = new AbortController();
  readonly #failures: unknown[] = [];
  readonly #config: AppConfig;

  constructor(config: Partial<AppConfig> = {}) {
    this.#config = appConfig(config);
  }

  /** Returns the response or the error of a unary call. */
  async call(
    member: SimMember,
    [path, request]: readonly [string, object],
    options?: Options,
  ): Promise<Json> {
    return await (await this.send(member, `/v3/${path}`, {
      body: JSON.stringify(request),
      ...options,
    })).json();
  }

  async send({ node, clock }: SimMember, path: string, init: RequestInit): Promise<Response> {
    if (node === undefined || clock === undefined) return Response.json({ code: 14 });
    const { database, cluster, peers } = node;
    const handle = this.#handlers.get(node) ?? etcdHandler(
      new RequestServer({
        database,
        cluster,
        peers,
        clock,
        // Only the administrative routes use the rest of it.
        node: node as unknown as NodeView,
        logger: silentLogger,
        config: this.#config,
        closing: this.#closing.signal,
        onFatal: (error) => this.#failures.push(error),
      }),
    );
    this.#handlers.set(node, handle);
    return await handle(new Request(`http://localhost${path}`, { method: "POST", ...init }));
  }

  [Symbol.dispose](): void {
    this.#closing.abort();
    deepEqual(this.#failures, []);
  }
}
