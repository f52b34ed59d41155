/**
 * Three secure nodes whose tenants each have a token, a quota, three indexes and some documents.
 *
 * @module
 */
import { Api, inPieces } from "../../datasets/api.ts";
import { until } from "../ankylo_node.ts";
import type { AnkyloCluster } from "../cluster_peers.ts";
import type { Credentials } from "../credentials.ts";
import { residentMebibytes } from "../process_meter.ts";
import { valueText } from "../protocols.ts";
import { type SecureCluster, startSecureCluster } from "../secure_servers.ts";

export interface Tenant {
  readonly number: number;
  readonly id: string;
  readonly token: string;
}

/** The documents of a tenant, which are also the length of its sorted page. */
export const documentCount = 20;

const note = valueText(128);

export function folderOf({ number }: Pick<Tenant, "number">): string {
  return `t/c${number}/user/`;
}

/** Returns a document. All tenants have the same unique values. */
export function documentOf(number: number): object {
  const at = Math.floor(Math.random() * 1e9);
  return { email: `user${number}@example.com`, state: at % 2 ? "active" : "invited", at, note };
}

export class TenantCluster implements AsyncDisposable {
  readonly tenants: Tenant[] = [];
  /** The port of the leader, and its API with the root token. */
  readonly port: number;
  readonly root: Api;
  readonly #secure: SecureCluster;
  readonly #credentials: Credentials;
  /** The token of the sign-up service. */
  #issuer = "";

  private constructor(secure: SecureCluster, credentials: Credentials, port: number) {
    this.#secure = secure;
    this.#credentials = credentials;
    this.port = port;
    this.root = this.#apiOf(credentials.password);
  }

  static async start(directory: string, credentials: Credentials): Promise<TenantCluster> {
    const secure = await startSecureCluster("ankylo", { directory, credentials, nodeCount: 3 });
    const [port] = await secure.cluster.ports();
    return new TenantCluster(secure, credentials, port);
  }

  /** Declares the rules of all tenants, and creates the sign-up service. */
  async prepare(): Promise<void> {
    const { root } = this;
    const body = { name: "sign-up", rights: [{ prefix: "t/", can: "create" }] };
    this.#issuer = (await root.json<Tenant>("POST", "/v1/admin/tokens", { body })).token;
    await root.json("PUT", "/v1/admin/quotas?prefix=t/*/", { body: { bytes: 2 ** 30 } });
    for (const field of ["email", "state", "at"]) {
      const path = `/v1/admin/indexes?prefix=t/*/user/&fields=${field}`;
      await root.json("PUT", path, { body: { unique: field === "email" }, status: 202 });
    }
    await until("the indexes", async () => {
      const found = await root.json<{ indexes: { state: string }[] }>("GET", "/v1/admin/indexes");
      return found.indexes.every(({ state }) => state === "ready");
    });
  }

  /** Adds tenants until there are that many. */
  async fill(count: number): Promise<void> {
    const { tenants } = this;
    const numbers = Array.from({ length: count }, (_, number) => number).slice(tenants.length);
    await inPieces(numbers, {
      sizeOfPiece: 1,
      workerCount: 32,
      work: async ([number]) => void (tenants[number] = await this.add(number, documentCount)),
    });
  }

  /** Issues a tenant's token, and writes its first documents with it. */
  async add(number: number, count: number): Promise<Tenant> {
    const body = { name: `c${number}`, rights: [{ prefix: `t/c${number}/`, can: "write" }] };
    const { id, token } = await this.#apiOf(this.#issuer).json<Tenant>("POST", "/v1/admin/tokens", {
      body,
    });
    const mutations = Array.from(
      { length: count },
      (_, at) => ({ op: "set", key: folderOf({ number }) + at, value: documentOf(at) }),
    );
    await this.#apiOf(token).json("POST", "/v1/txn", { body: { mutations } });
    return { number, id, token };
  }

  /** Undoes the addition of a tenant with one document. */
  async remove(tenant: Tenant): Promise<void> {
    await this.root.json("DELETE", `/v1/admin/tokens/${tenant.id}`);
    await this.root.json("DELETE", `/v1/kv/${folderOf(tenant)}0`);
  }

  /** Flushes and vacuums the leader, which serves the load. */
  async vacuum(): Promise<void> {
    const { root } = this;
    const { id } = await root.json<{ id: string }>("POST", "/v1/admin/vacuum", { status: 202 });
    await until("the vacuum", async () => {
      const { state } = await root.json<{ state: string }>("GET", `/v1/admin/jobs/${id}`);
      return state === "done";
    });
  }

  /** Returns the CPU time of all nodes. */
  cpuSeconds(): number {
    return this.#secure.cluster.cpuSeconds();
  }

  /** Returns the largest resident size among the nodes. */
  mebibytes(field: "VmRSS" | "VmHWM"): number {
    const { running } = (this.#secure.cluster as AnkyloCluster).processes;
    return Math.max(...running.map(({ pid }) => residentMebibytes(pid, field)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#secure[Symbol.asyncDispose]();
  }

  #apiOf(token: string): Api {
    const { client } = this.#credentials;
    return new Api({ url: `https://127.0.0.1:${this.port}`, token, client, timeout: "1m" });
  }
}
