/**
 * The clusters of a simulation of tenants, and the operator's and the sign-up service's requests.
 *
 * @module
 */
import { fail, ok } from "node:assert/strict";
import type { Client, ConnectOptions } from "../../../client/mod.ts";
import type { Json } from "../../conformance/caller.ts";
import { drawOne } from "../configuration/configuration.ts";
import { SiteClients, urlsOf } from "../switchover/site_clients.ts";
import type { Site, Sites } from "../switchover/sites.ts";

export const rootToken = "the-token-of-the-operator";

/** Longer than any fault, so that every call of a tenant has an outcome. */
const timeoutMs = 180_000;

/** One run. */
export class Stage {
  readonly clients: SiteClients;
  readonly counts = new Map<string, number>();
  /** The versionstamps and cursors that anybody has got. All tenants try them. */
  readonly versionstamps: string[] = [];
  readonly cursors: string[] = [];
  /** A restored cluster has no history before this version. */
  historyFrom = 0;

  /** @param standby Equals `primary` once there is none. */
  constructor(
    readonly sites: Sites,
    public primary: Site,
    public standby: Site,
    readonly trace: (line: string) => void,
  ) {
    this.clients = new SiteClients(sites);
    const tokens = [{ name: "root", token: rootToken }];
    this.clients.credentialsOf = () => ({ tokens, secret: "secret" });
  }

  /** Counts an event for the report, and traces it. */
  readonly note = (what: string, detail = ""): void => {
    this.trace(`${what} ${detail}`);
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  };

  connect(token: string, options: ConnectOptions = {}): Client {
    const urls = urlsOf(...new Set([this.primary, this.standby]));
    return this.clients.connect(urls, { token, timeout: `${timeoutMs}ms`, ...options });
  }

  /** Repeats a request at random nodes of the primary until it has a definite result. */
  async send(token: string, line: string, body?: object, idempotencyKey?: string): Promise<Json> {
    const { clock, random } = this.sites;
    const [method, path] = line.split(" ");
    const headers = {
      "authorization": `Bearer ${token}`,
      "content-type": "application/json",
      ...idempotencyKey !== undefined && { "idempotency-key": idempotencyKey },
    };
    let last: Json;
    for (const endMs = clock.monotonicMs() + timeoutMs; clock.monotonicMs() < endMs;) {
      const url = drawOne(random, urlsOf(this.primary)) + path;
      last = await this.clients.fetch(url, { method, headers, body: JSON.stringify(body) }).then(
        (response) => response.json(),
        (error) => error instanceof TypeError ? { status: 503 } : Promise.reject(error),
      );
      this.trace(`${method} ${url} ${JSON.stringify(last).slice(0, 300)}`);
      ok(last.status !== 500, JSON.stringify(last));
      if (!(last.status >= 503 || last.status === 429 || last.code === "changing")) return last;
      await clock.sleep(100 + random.below(500));
    }
    fail(`${line} keeps failing: ${JSON.stringify(last)}`);
  }

  /** Sends a request of the operator, which must succeed. */
  async administer(line: string, body?: object): Promise<Json> {
    const result = await this.send(rootToken, line, body);
    ok(result.code === undefined, `${line}: ${JSON.stringify(result)}`);
    return result;
  }
}
