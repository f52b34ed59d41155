/**
 * Conflicts without a second cluster: the commands `declare` and `link` bring what `west` has written to `east`.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import {
  type Command,
  type Conflict,
  type ConflictPolicy,
  type Database,
  linksOf,
} from "../../../server/node/mod.ts";
import { deleteBy } from "../../../sharding/shard/conflicts/rule.ts";
import {
  keepMicrosDefault,
  type LinkSettings,
} from "../../../sharding/shard/conflicts/settings.ts";
import type { Write } from "../../../sharding/shard/conflicts/write.ts";
import { encodeValue } from "../../../sharding/shard/model/value.ts";
import { ByteWriter } from "../../../storage/env/mod.ts";

/** The time of a write of `west` that beats all of `east`. The others lose. */
export const lateRank = 4_000_000_000_000_000;

/** The settings of `east` at first. */
export const eastSettings: LinkSettings = {
  name: "east",
  pasts: [{ identity: 1, after: 0 }],
  correctionMicros: 0,
  prefixes: ["k"],
  formerPrefixes: [],
  policies: [],
};

const writer = "w1/shop\n\nwest";

/** The cluster `east`, whose keys under `k` are linked. */
export class ConflictingCluster {
  readonly database: Database;
  readonly #soon: () => { readonly deadlineMs: number };
  #westVersion = 100;

  constructor(database: Database, soon: () => { readonly deadlineMs: number }) {
    this.database = database;
    this.#soon = soon;
  }

  /** Runs a command that has to commit. Returns its version. */
  async commit(command: Command): Promise<number> {
    const result = await this.database.run(command, this.#soon());
    ok(result.outcome === "committed", JSON.stringify(result));
    return result.version;
  }

  /** Declares the settings, perhaps with a policy for all keys. */
  async link(policy?: Partial<ConflictPolicy>, prefixes = eastSettings.prefixes): Promise<void> {
    const usual = {
      prefix: "",
      kind: "last",
      keepMicros: keepMicrosDefault,
      rank: 1,
      identity: 1,
    } as const;
    const settings: LinkSettings = {
      ...eastSettings,
      prefixes,
      formerPrefixes: prefixes.length === 0 ? ["k"] : [],
      policies: policy === undefined ? [] : [{ ...usual, ...policy }],
    };
    const before = await this.#settingsVersion();
    const declaration = {
      action: "set_links",
      prefix: "",
      before,
      settings: JSON.stringify(settings),
    } as const;
    await this.commit({ kind: "declare", declaration });
  }

  /** Writes a text here. */
  put(key: string, text: string): Promise<number> {
    return this.commit({ kind: "put", key, value: valueOf(text) });
  }

  /** Brings a write of some keys that has met no other: a text, JSON, or null for a delete. */
  async arrive(
    keys: string | readonly string[],
    given: string | number | null,
    rest: Partial<Write> = {},
  ): Promise<number> {
    const out = new ByteWriter(64);
    if (given !== null) encodeValue(out, valueOf(given), writer);
    const version = ++this.#westVersion;
    const write: Write = {
      ...{ identity: 2, version, isAmount: false, rank: version },
      ...given === null
        ? { kind: "none", envelope: deleteBy(writer) }
        : { kind: "value", envelope: out.copy() },
      ...rest,
    };
    const offer = { known: [], fresh: [write], seen: new Map(), isTold: false };
    const changes = [keys].flat().map((key) => [key, offer] as const);
    return await this.commit({
      kind: "link",
      settingsVersion: await this.#settingsVersion(),
      states: [],
      changes,
    });
  }

  /** Returns all conflicts. */
  async conflicts(): Promise<readonly Conflict[]> {
    const question = { range: {}, limit: 1_000, sizeBytesMax: 1e6 };
    return (await this.database.read("conflicts", question, this.#soon())).conflicts;
  }

  async #settingsVersion(): Promise<number> {
    return linksOf(await this.database.catalog(this.#soon()))?.version ?? 0;
  }
}

function valueOf(given: string | number) {
  const contentType = /^[{\d]/.test(`${given}`) ? "application/json" : "text/plain";
  return { bytes: new TextEncoder().encode(`${given}`), contentType };
}
