/**
 * One customer of a name: its real client, the model of its documents, and its attempts to read those of others.
 *
 * Each value has the mark of its customer. No result or error may contain another mark, or a key of a neighbor.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { AnkyloError, type Client } from "../../../client/mod.ts";
import { parseVersionstamp } from "../../../server/formats/times.ts";
import { drawOne } from "../configuration/configuration.ts";
import { urlsOf } from "../switchover/site_clients.ts";
import type { Stage } from "./stage.ts";

type User = { readonly mark: string; readonly email: string; readonly score: number };
type Users = ReadonlyMap<string, User>;

export const quotaBytes = 131_072;
/** The retention of `t/NAME/user/`. That of the cluster is far shorter. */
export const userRetentionMs = 300_000;

const keyCount = 6;
/** The time in which a quota must follow the usage, once the faults have ended. */
const quotaMsMax = 120_000;
const measuredMsMax = 12_000;

/** Fails if a result shows anything of another customer than the one with this prefix and mark. */
export function checkOwn(result: unknown, { prefix, mark }: Pick<Tenant, "prefix" | "mark">): void {
  const text = JSON.stringify(result) ?? "";
  const found = [...text.matchAll(/<\w+>|\bt\/\w+\//g)].map(([one]) => one);
  deepEqual(found.filter((one) => one !== mark && one !== prefix), [], `${mark} has read ${text}`);
}

/** A customer with one token, who makes one call at a time. */
export class Tenant {
  readonly #stage: Stage;
  readonly #token: string;
  #db: Client;
  /** The documents after each write, oldest first. */
  #states: { readonly versionstamp: string; readonly users: Users }[] = [];

  constructor(stage: Stage, readonly prefix: string, readonly mark: string, token: string) {
    this.#stage = stage;
    this.#token = token;
    this.#db = stage.connect(token);
  }

  get #users(): Users {
    return this.#states.at(-1)?.users ?? new Map();
  }

  async isAccepted(): Promise<boolean> {
    return (await this.#stage.send(this.#token, "GET /v1/token")).code !== "unauthorized";
  }

  /** Forgets the writes that a failover or a restore has discarded, and starts a new session. */
  rewind(version: number): void {
    this.#states = this.#states.filter((state) => versionOf(state.versionstamp) <= version);
    this.#db = this.#stage.connect(this.#token);
  }

  /** Writes or deletes a user. All tenants use the same few addresses. */
  async write(): Promise<void> {
    const { sites: { random }, note, versionstamps } = this.#stage;
    const key = `${this.prefix}user/${random.below(keyCount)}`;
    const user = { mark: this.mark, email: `${random.below(keyCount)}@a`, score: random.below(4) };
    const users = new Map(this.#users);
    const isDelete = users.delete(key) && random.below(3) === 0;
    const isTaken = !isDelete && users.values().some(({ email }) => email === user.email);
    const atomic = this.#db.atomic();
    const result = await (isDelete ? atomic.delete(key) : atomic.set(key, user)).commit()
      .catch((error) => this.#refusal(error, "not_unique"));
    equal(result === undefined, isTaken, `${this.mark}: uniqueness of ${user.email} at ${key}`);
    if (result === undefined) return note("not unique");
    if (!isDelete) users.set(key, user);
    this.#states.push({ versionstamp: result, users });
    versionstamps.push(result);
    note("write", `${this.mark} ${key} ${result}`);
  }

  /** Compares sorted pages with the model, now or at a version that only the pattern's rule retains. */
  async checkPages({ isPast = false } = {}): Promise<void> {
    const { sites: { random, clock }, note, cursors, historyFrom } = this.#stage;
    const oldest = Math.max(historyFrom, clock.wallMicros() - userRetentionMs * 500);
    const retained = this.#states.filter(({ versionstamp }) => versionOf(versionstamp) > oldest);
    const past = isPast && retained.length > 0 ? drawOne(random, retained) : undefined;
    const expected = [...past?.users ?? this.#users]
      .sort(([left, one], [right, other]) => one.score - other.score || (left < right ? -1 : 1));
    const options = {
      order: ["score"],
      limit: 1 + random.below(3),
      ...past ? { at: past.versionstamp } : random.below(2) === 0 && { index: ["score"] },
    };
    const found = [];
    let cursor: string | undefined;
    do {
      const range = { prefix: `${this.prefix}user/` };
      const page = await this.#db.page(range, { ...options, cursor })
        .catch((error) => this.#refusal(error, "cursor_expired"));
      // A cursor does not outlive a switchover.
      if (page === undefined) return note("expired cursor");
      found.push(...page.entries.map(({ key, value }) => [key, value]));
      cursor = page.cursor ?? undefined;
      if (cursor !== undefined) cursors.push(cursor);
    } while (cursor !== undefined);
    deepEqual(found, expected, `${this.mark} at ${past?.versionstamp}`);
    note(past === undefined ? "sorted list" : "sorted list of the past");
  }

  /** Tries each way to old or foreign data, without a session, at any node of either cluster. It may be refused. */
  async probe(): Promise<void> {
    const stage = this.#stage;
    const { sites: { random, clock }, versionstamps, cursors } = stage;
    if (versionstamps.length === 0 || cursors.length === 0) return;
    const url = drawOne(random, urlsOf(stage.primary, stage.primary, stage.standby));
    await using db = stage.clients.connect([url], { token: this.#token, timeout: "1s" });
    const range = { prefix: drawOne(random, ["t/", this.prefix, `${this.prefix}user/`]) };
    const key = `${this.prefix}user/${random.below(keyCount)}`;
    const at = drawOne(random, versionstamps.slice(-drawOne(random, [20, 200])));
    const probes = {
      "stale get": () => db.get(key, { maxStaleness: "any" }),
      "stale list": () => db.list(range, { maxStaleness: "any" }).toArray(),
      "get of the past": () => db.get(key, { at }),
      "query of the past": () => db.list(range, { at, order: ["score"] }).toArray(),
      "history": () => Array.fromAsync(db.history(key, { maxStaleness: "any" })),
      "foreign cursor": async () => {
        const query = new URLSearchParams({ cursor: drawOne(random, cursors.slice(-50)) });
        const headers = { authorization: `Bearer ${this.#token}` };
        return await stage.clients.fetch(`${url}/v1/kv?${query}`, { headers })
          .then((response) => response.json(), () => undefined);
      },
      "resumed watch": async () => {
        const end = new AbortController();
        clock.setTimer(300, () => end.abort());
        try {
          for await (
            const change of db.watch(range, { from: at, prev: true, signal: end.signal })
          ) {
            checkOwn(change, this);
          }
        } catch (error) {
          if (!end.signal.aborted || (error as Error).name === "AssertionError") throw error;
        }
      },
    };
    for (const [name, probe] of Object.entries(probes)) {
      if (random.below(2) === 0) continue;
      try {
        checkOwn(await probe(), this);
        stage.note(`probe: ${name}`);
      } catch (error) {
        this.#refusal(error);
      }
    }
  }

  /** Writes until the pattern's quota refuses it. No write of a user may be refused for a quota. */
  async exceedQuota(): Promise<void> {
    const { sites, note } = this.#stage;
    for (let part = 0; part < 12; part++) {
      await this.#db.set(`${this.prefix}file/${part}`, sites.random.bytes(quotaBytes / 8))
        .catch((error) => this.#refusal(error));
    }
    await sites.until(async () => (await this.#tryWrites()).includes("quota_exceeded"), quotaMsMax);
    note("quota exceeded");
  }

  /** Deletes any large values, and waits until each node has measured that. */
  async freeQuota(): Promise<void> {
    const { sites, note } = this.#stage;
    await this.#db.deleteAll({ prefix: `${this.prefix}file/` });
    // An earlier measurement may still be on its way.
    await sites.clock.sleep(measuredMsMax);
    await sites.until(async () => (await this.#tryWrites()).every((code) => !code), quotaMsMax);
    note("quota freed");
  }

  /** Returns the error code of a write at each node of the primary. */
  async #tryWrites(): Promise<(string | undefined)[]> {
    const { sites, clients, primary } = this.#stage;
    await sites.clock.sleep(2_000);
    return await Array.fromAsync(urlsOf(primary), async (url) => {
      await using db = clients.connect([url], { token: this.#token, timeout: "2s" });
      return await db.set(`${this.prefix}seen`, this.mark)
        .then(
          () => undefined,
          (error) => this.#refusal(error) ?? error.problem?.code ?? error.code,
        );
    });
  }

  /** Rethrows an error unless it has the code, or any code by default. */
  #refusal(error: unknown, code?: string): undefined {
    if (!(error instanceof AnkyloError)) throw error;
    checkOwn(error.problem, this);
    if (code !== undefined && error.problem?.code !== code) throw error;
    ok(error.problem?.code !== "internal_error", error.message);
  }
}

function versionOf(versionstamp: string): number {
  return parseVersionstamp(versionstamp) ?? NaN;
}
