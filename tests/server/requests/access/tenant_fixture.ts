/**
 * A served cluster whose tokens are issued through the API.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import type { Right } from "../../../../server/node/mod.ts";
import type { AppConfig } from "../../../../server/requests/context/context.ts";
import type { ArchivedCluster } from "../../backup/archive_fixture.ts";
import { type Answered, type Asked, ServedCluster } from "./served_cluster.ts";

/** A permission for each prefix. */
export type Grants = Readonly<Record<string, Right["can"]>>;

/** The holder of a token. */
export class Holder {
  constructor(readonly served: ServedCluster, readonly secret: string, readonly id = "root") {}

  get headers(): { authorization: string } {
    return { authorization: `Bearer ${this.secret}` };
  }

  /** @param line The method and the path. */
  send(line: string, body?: unknown, rest: Omit<Asked, "path"> = {}): Promise<Answered> {
    const [method, path] = line.split(" ");
    const headers = { ...this.headers, ...rest.headers };
    return this.served.send("", { ...rest, method, path, body, headers });
  }

  /** Returns the body of a request that must succeed. */
  async must(line: string, body?: unknown): Promise<Answered["body"]> {
    const answer = await this.send(line, body);
    equal(answer.status, 200, `${line}: ${answer.text}`);
    return answer.body;
  }

  /** Returns the versionstamp. */
  async put(key: string, value: unknown): Promise<string> {
    return (await this.must(`PUT /v1/kv/${key}`, value)).versionstamp;
  }

  tryIssue(name: string, grants: Grants, terms: object = {}): Promise<Answered> {
    return this.send("POST /v1/admin/tokens", tokenBody(name, grants, terms));
  }

  async issue(name: string, grants: Grants, terms: object = {}): Promise<Holder> {
    const { token, id } = await this.must("POST /v1/admin/tokens", tokenBody(name, grants, terms));
    return new Holder(this.served, token, id);
  }

  /** Drops a segment below a prefix, and returns the versionstamp. */
  async drop(prefix: string, segment: string): Promise<string> {
    await this.must(`PUT /v1/admin/partitions?prefix=${prefix}`, { by: "segment" });
    return (await this.must(`POST /v1/admin/partitions?prefix=${prefix}`, { drop: segment }))
      .versionstamp;
  }
}

/** Returns the root token of a cluster. Disposing of it closes the cluster. */
export function rootOf(
  cluster: ArchivedCluster,
  config?: Partial<AppConfig>,
): Holder & AsyncDisposable {
  const served = new ServedCluster(cluster, config);
  return Object.assign(new Holder(served, "ank_root_secret"), {
    [Symbol.asyncDispose]: () => served[Symbol.asyncDispose](),
  });
}

export function tokenBody(name: string, grants: Grants, terms: object = {}): object {
  const rights = Object.entries(grants).map(([prefix, can]) => ({ prefix, can }));
  return { name, rights, ...terms };
}
