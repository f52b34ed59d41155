/**
 * Rounds in which every site writes a counter, a merged document and a plain value, a script damages them at one site,
 * and `ankylo undo --by script` runs at any site, however far the links lag.
 *
 * In the end no other write may be missing: each increment is in the counter, each field in the document, and the value
 * is shown or listed as a conflict. The script's write is gone if the undo has reported so, and otherwise still there.
 *
 * @module
 */
import { fail } from "node:assert/strict";
import { CliError } from "../../../server/cli/support/cli_error.ts";
import type { ApiRequest } from "../../../server/cli/support/server_calls.ts";
import type { UndoContext } from "../../../server/cli/undo/context.ts";
import { planUndo } from "../../../server/cli/undo/plan.ts";
import { Reverter } from "../../../server/cli/undo/reverter.ts";
import type { Mutation } from "../../../server/node/mod.ts";
import { versionstampText } from "../../../server/formats/times.ts";
import { drawOne } from "../configuration/configuration.ts";
import { SimClock } from "../time/sim_clock.ts";
import { Application } from "./application.ts";
import { textOf, valueOf } from "./clients.ts";
import { readSite } from "./judge.ts";
import { mergedPrefix } from "./plan.ts";
import { Failure, type Site } from "./site.ts";
import type { Stage } from "./stage.ts";
import { pause } from "./world.ts";

/** The acknowledged writes of a round. */
interface Round {
  readonly prefix: string;
  total: number;
  readonly fields: string[];
  /** The keys that the undo has reverted; undefined if it has failed. */
  reverted?: readonly string[];
}

const damage = 1_000_000;
const attemptCountMax = 5;

/** The error of a request whose connection has broken. */
class BrokenError extends Error {}

/** See the module. */
export class Undoer {
  readonly #stage: Stage;
  readonly #application: Application;
  readonly #rounds: Round[] = [];
  #roundCount = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#application = new Application(stage, "undoer");
  }

  /** Plays rounds until the stage is over. */
  async run(isOver: () => boolean): Promise<void> {
    while (!isOver()) {
      if (this.#stage.isBusy) await this.#round(`${mergedPrefix}undo/${this.#roundCount++}/`);
      await pause(this.#stage, 1, 200);
    }
  }

  /** Returns the first round that has lost a write at some site; undefined if there is none. */
  async whyNotKept(): Promise<string | undefined> {
    for (const { site, values, conflicts } of await Promise.all(this.#stage.sites.map(readSite))) {
      for (const round of this.#rounds) {
        const { prefix, total, fields, reverted } = round;
        const [count, text, value] = ["count", "doc", "value"]
          .map((name) => values.get(prefix + name)?.text);
        const document = JSON.parse(text ?? "{}");
        const fits = (name: string, isDamaged: boolean): boolean =>
          reverted === undefined || reverted.includes(prefix + name) !== isDamaged;
        const isListed = conflicts.get(`${prefix}value`)
          ?.some(({ lost }) => textOf(lost.value) === "correct");
        const isKept = Number(count) % damage === total && fits("count", Number(count) > total) &&
          fields.every((field) => field in document) && fits("doc", "damage" in document) &&
          (value === "correct" || isListed === true) &&
          !(value === "damage" && reverted?.includes(`${prefix}value`));
        if (!isKept) return `${site} has ${count}, ${text}, ${value}: ${JSON.stringify(round)}`;
      }
    }
    return undefined;
  }

  /** A round is not judged if one of its writes fails. */
  async #round(prefix: string): Promise<void> {
    const stage = this.#stage;
    const { random, sites } = stage;
    const [operator, culprit, owner] = [1, 2, 3].map(() => drawOne(random, sites));
    const round: Round = { prefix, total: 100, fields: [] };
    const add = (amount: number): Mutation => ({
      op: "add",
      key: `${prefix}count`,
      operand: amount,
    });
    const patch = (field: string): Mutation => (
      { op: "merge_upsert", key: `${prefix}doc`, patch: valueOf(`{"${field}":1}`).bytes }
    );
    const set = (text: string): Mutation => (
      { op: "set", key: `${prefix}value`, value: valueOf(text) }
    );
    const since = await this.#commit(operator, "app", [add(100), patch("first")]);
    if (since === undefined) return;
    await pause(stage, 0, 300);
    const writing = sites.map(async (site) => {
      for (let left = 1 + random.below(3); left > 0; left--) {
        await pause(stage, 0, 150);
        const [amount, field] = [1 + random.below(9), `${site.name}${left}`];
        if (!await this.#commit(site, "app", [add(amount), patch(field)])) return false;
        round.total += amount;
        round.fields.push(field);
      }
      return true;
    });

    const hasValue = await this.#commit(owner, "app", [set("correct")]);
    const hasMistake = await this.#commit(culprit, "script", [add(damage), patch("damage")]);
    // A script that has seen the value would replace it for good, unless the undo succeeds.
    const checks = [{ key: `${prefix}value`, version: null }];
    const command = { kind: "transaction", checks, mutations: [set("damage")], reads: [] } as const;
    await culprit.ask(({ database }, options) =>
      database.run(command, { ...options, writer: "script" })
    );
    await pause(stage, 0, 400);
    round.reverted = await this.#undo(operator, prefix, since);
    const isWritten = (await Promise.all(writing)).every((isDone) => isDone);
    if (!isWritten || !hasValue || !hasMistake) return;
    this.#rounds.push(round);
    stage.count("keys reverted by an undo", round.reverted?.length ?? 0);
  }

  async #commit(site: Site, writer: string, mutations: Mutation[]): Promise<number | undefined> {
    const command = { kind: "transaction", checks: [], mutations, reads: [] } as const;
    const result = await site.ask(({ database }, options) =>
      database.run(command, { ...options, writer })
    );
    return result instanceof Failure || result.outcome !== "committed" ? undefined : result.version;
  }

  async #undo(site: Site, start: string, since: number): Promise<string[] | undefined> {
    const context = this.#contextAt(site);
    const range = { start, end: `${start.slice(0, -1)}0` };
    try {
      using plan = await planUndo(context, { range, since: versionstampText(since), by: "script" });
      await new Reverter(context, plan).run();
      return plan.ledger.keys(["reverted"]).map(({ key }) => key).toArray();
    } catch (error) {
      if (!(error instanceof CliError || error instanceof BrokenError)) throw error;
      this.#stage.count("undos that failed");
      return undefined;
    }
  }

  #contextAt(site: Site): UndoContext {
    const fetch = this.#application.fetchOf(site);
    const json = async <Body>(path: string, request: ApiRequest = {}): Promise<Body> => {
      const { method = "GET", accepted = [] } = request;
      const headers = { "content-type": "application/json", ...request.headers };
      // Many undos run while a link is behind.
      if (path.endsWith("/wait")) Object.assign(headers, { "ankylo-timeout": "200ms" });
      const init = { method, headers, body: JSON.stringify(request.json) };
      for (let left = path === "/v1/txn" ? 1 : attemptCountMax; left > 0; left--) {
        const response = await fetch(`http://${site.name}${path}`, init).catch(() => undefined);
        if (response === undefined) continue;
        const body = await response.json();
        if (response.ok || accepted.includes(response.status)) return body;
        throw new CliError(body.code, body.detail, { cause: body });
      }
      throw new BrokenError(`${site.name} does not answer`);
    };
    return {
      client: { json, lines: () => fail("No partition is dropped") },
      clock: new SimClock(this.#stage.scheduler),
      openArchive: () => Promise.resolve("the site has no archive"),
      warn() {},
      progress() {},
    };
  }
}
