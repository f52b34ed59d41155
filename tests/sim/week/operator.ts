/**
 * What an operator does to a primary and its standby during the week.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { SwitchoverProcedure } from "../../../server/backup/switchover_procedure.ts";
import { SiteClients, urlsOf } from "../switchover/site_clients.ts";
import type { Site, SiteOptions, Sites } from "../switchover/sites.ts";

/** Each method returns once its change is complete. */
export class Operator {
  readonly #sites: Sites;
  readonly #fetch: typeof fetch;
  #primary: Site;
  #standby: Site | undefined;

  constructor(sites: Sites) {
    this.#sites = sites;
    this.#fetch = new SiteClients(sites, "operator").fetch;
    [this.#primary, this.#standby] = sites.all;
  }

  /** Restarts each node of the primary, after a clean stop or a crash. */
  async restartNodes({ isClean }: { readonly isClean: boolean }): Promise<void> {
    const { clock, random } = this.#sites;
    for (const name of this.#primary.names) {
      if (isClean) await this.#primary.members.get(name)?.node.close();
      await this.#primary.restart(1_000 + random.below(3_000), [name]);
      await clock.sleep(5_000);
    }
  }

  /** Splits the first shard. */
  async split(): Promise<void> {
    const shards = async () => (await this.#send("GET", "/v1/shards")).shards as { id: number }[];
    const before = await shards();
    await this.#send("POST", "/v1/admin/cluster/split", { shard: before[0].id });
    await this.#sites.until(async () => (await shards()).length > before.length);
  }

  /** Limits a prefix to 1 KiB while something happens. */
  async withQuota(prefix: string, event: () => Promise<unknown>): Promise<void> {
    await this.#send("PUT", `/v1/admin/quotas?prefix=${prefix}`, { bytes: "1KiB" });
    await event();
    await this.#send("DELETE", `/v1/admin/quotas?prefix=${prefix}`);
  }

  /** Switches the standby off for a while, and gives it time to catch up. */
  async restStandby(durationMs: number): Promise<void> {
    await (this.#standby?.restart(durationMs) ?? this.#sites.clock.sleep(durationMs));
    await this.#sites.clock.sleep(10_000);
  }

  removeStandby(): void {
    for (const name of this.#standby?.names ?? []) this.#standby?.kill(name);
    this.#standby = undefined;
  }

  /** Starts another standby from the archive, and waits until it has caught up. */
  async replaceStandby(name: string, options: SiteOptions): Promise<void> {
    this.removeStandby();
    const mark = `standby/${name}`;
    await this.#send("PUT", `/v1/kv/${mark}`, {});
    const standby = this.#standby = await this.#sites.open(name, { ...options, delayMs: 0 });
    await this.#sites.until(async () => {
      await this.#sites.clock.sleep(10_000);
      return (await standby.contents()).has(mark);
    }, 3_600_000);
  }

  async switchOver(): Promise<void> {
    ok(this.#standby !== undefined);
    const { clock } = this.#sites;
    const procedure = new SwitchoverProcedure({
      primary: this.#primary.peer,
      clock,
      timeoutMs: 30_000,
    });
    await procedure.switchOver(await procedure.plan(this.#standby.peer, urlsOf(this.#standby)[0]));
    [this.#primary, this.#standby] = [this.#standby, this.#primary];
  }

  async #send(method: string, path: string, body?: object): Promise<Record<string, unknown>> {
    const headers = { "content-type": "application/json" };
    const response = await this.#fetch(urlsOf(this.#primary)[0] + path, {
      method,
      headers,
      body: JSON.stringify(body),
    });
    const text = await response.text();
    ok(response.ok, `${path}: ${text}`);
    return JSON.parse(text || "{}");
  }
}
