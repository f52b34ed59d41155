/**
 * The customers that have one name, one after the other.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { drawOne } from "../configuration/configuration.ts";
import { rootToken, type Stage } from "./stage.ts";
import { Tenant } from "./tenant.ts";

/** One name. */
export class Tenancy {
  readonly #stage: Stage;
  readonly #name: string;
  readonly #prefix: string;
  readonly #serviceToken: string;
  #current: Tenant | undefined;
  #tokenCount = 0;
  #wasUsed = false;
  /** The last measurement may be that of a former customer. */
  #mayBeFull = false;

  constructor(stage: Stage, name: string, serviceToken: string) {
    this.#stage = stage;
    this.#name = name;
    this.#prefix = `t/${name}/`;
    this.#serviceToken = serviceToken;
  }

  /** Takes a random step. @param isSettled No change of the primary is under way. */
  async step(isSettled: boolean): Promise<void> {
    const { random } = this.#stage.sites;
    const tenant = this.#current;
    if (tenant === undefined) return isSettled ? await this.#admit() : undefined;
    const draw = random.below(isSettled ? 40 : 32);
    if (draw < 16) await tenant.write();
    else if (draw < 24) await tenant.checkPages({ isPast: draw % 2 === 0 });
    else if (draw < 32) await tenant.probe();
    else if (draw < 34) equal((await this.#issue(this.#serviceToken)).reason, "tenant_exists");
    else if (draw < 39) await this.#remove();
    else {
      await tenant.exceedQuota();
      this.#mayBeFull = true;
      await (random.below(2) === 0 ? this.#freeQuota() : this.#remove());
    }
  }

  /** Continues on a cluster that has the data up to a version, which may be that of any earlier customer. */
  async recover(version: number): Promise<void> {
    const tenant = this.#current;
    this.#mayBeFull = true;
    tenant?.rewind(version);
    await tenant?.probe();
    if (await tenant?.isAccepted()) {
      await tenant?.checkPages();
      await this.#freeQuota();
      return this.#stage.note("surviving tenant");
    }
    // A sign-up must not get the data of a customer who has come back.
    const { token, name } = await this.#issue(this.#serviceToken);
    if (token !== undefined) return await this.#welcome(token, name);
    await this.#remove();
  }

  async finish(): Promise<void> {
    await this.#current?.checkPages();
  }

  async #admit(): Promise<void> {
    const { sites: { random }, note } = this.#stage;
    const isSignUp = random.below(3) > 0;
    const issuer = isSignUp ? this.#serviceToken : rootToken;
    const results = [await this.#issue(issuer)];
    // The client has one of the responses, and the attempts may have arrived in any order.
    while (random.below(4) === 0 && results.length < 3) {
      results.push(await this.#issue(issuer, results[0].name));
      note("repeated creation of a token");
    }
    const { token, name } = drawOne(random, results);
    ok(token !== undefined && results.every((one) => one.token), JSON.stringify(results));
    note(isSignUp ? "sign-up" : "token from the operator");
    if (this.#wasUsed) note("reused name");
    await this.#welcome(token, name);
  }

  async #welcome(token: string, name: string): Promise<void> {
    const tenant = this.#current = new Tenant(this.#stage, this.#prefix, `<${name}>`, token);
    await tenant.probe();
    await tenant.checkPages();
    if (this.#mayBeFull) await this.#freeQuota();
  }

  async #freeQuota(): Promise<void> {
    await this.#current?.freeQuota();
    this.#mayBeFull = false;
  }

  /** @param name Also the idempotency key. */
  async #issue(
    issuer: string,
    name = `${this.#name}_${++this.#tokenCount}`,
  ): Promise<{ name: string; token?: string; reason: string }> {
    const body = { name, rights: [{ prefix: this.#prefix, can: "write" }] };
    return { ...await this.#stage.send(issuer, "POST /v1/admin/tokens", body, name), name };
  }

  async #remove(): Promise<void> {
    const stage = this.#stage;
    this.#wasUsed ||= this.#current !== undefined;
    this.#current = undefined;
    const [what, line] = drawOne(stage.sites.random, [
      ["removal", "DELETE /v1/admin/tenant"],
      ["removal", "DELETE /v1/admin/tenant"],
      ["erasure", "POST /v1/admin/tenant/erase"],
    ]);
    let job = await stage.administer(`${line}?prefix=${this.#prefix}`);
    stage.note(what, this.#prefix);
    // The other erasures go on beside the next customer.
    if (stage.sites.random.below(2) === 0) return;
    for (let left = 10; job.state === "running" && left > 0; left--) {
      await stage.sites.clock.sleep(500);
      job = await stage.send(rootToken, `GET /v1/admin/jobs/${job.id}`);
    }
    if (job.state !== undefined) stage.note(`erasure ${job.state}`, job.reason ?? "");
  }
}
