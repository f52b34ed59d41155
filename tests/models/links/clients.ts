/**
 * The deeds of clients and of the sweep, on the real code. Each is checked at once, and told to the oracle.
 *
 * @module
 */
import { deepStrictEqual as same, ok } from "node:assert/strict";
import {
  changeWrites,
  localWrites,
  type Tidy,
  type TreeWrite,
  treeWrites,
  without,
  writesOver,
} from "../../../sharding/shard/conflicts/change.ts";
import { takenValue } from "../../../sharding/shard/conflicts/conflicts.ts";
import { readRecord } from "../../../sharding/shard/conflicts/record.ts";
import { type Intent, lostCountMax } from "../../../sharding/shard/conflicts/rule.ts";
import { expiryOfWrite, isOver, viewOf } from "../../../sharding/shard/conflicts/view.ts";
import { nameText, type Write } from "../../../sharding/shard/conflicts/write.ts";
import { decodeValue } from "../../../sharding/shard/model/value.ts";
import { envelopeOf, textOf } from "../../sharding/shard/conflicts/fixture.ts";
import { allKeys, type Cluster } from "./cluster.ts";
import { type Deed, Oracle, wordsIn } from "./oracle.ts";

/** The kinds of writes that a history draws from. */
export const tastes = {
  additions: ["add"],
  documents: ["document"],
  counters: ["add", "add", "add", "number", "delete", "delete"],
  extremes: ["max", "max", "min", "add", "add and max", "number", "delete", "decide"],
  records: ["document", "document", "document", "word", "delete", "decide"],
  words: ["word", "word", "delete", "delete", "decide"],
  all: ["word", "number", "delete", "add", "add", "max", "touch", "document", "decide"],
} as const;

/** The writes of a history whose documents have a counter. Increments of 1 often have equal results. */
export const countedDocuments = ["field add", "field add", "document"] as const;

/** The writes of histories whose keys have a TTL. A `constant` is the same in every cluster. */
export const sessions = [
  ["word", "touch", "touch", "checked word", "delete", "decide"],
  ["constant", "checked constant", "checked constant", "touch", "delete", "checked delete"],
  ["document", "patch", "patch", "touch", "touch"],
  ["add", "add", "touch", "touch", "number"],
  ["add", "add", "add", "touch", "touch", "delete", "max", "decide"],
  ["document", "patch", "patch", "touch", "checked delete", "word", "decide"],
] as const;

type Wish =
  | typeof tastes[keyof typeof tastes][number]
  | typeof countedDocuments[number]
  | typeof sessions[number][number];

const derived = { kind: "derived", delta: undefined } as const;
const replacing = { ...derived, isReplacing: true } as const;

/** Returns a key as it is now. */
export function look(cluster: Cluster, key: string, version = cluster.next().version) {
  const record = readRecord(key, { ...cluster.next(), version });
  const { lost } = viewOf(record.writes, version, cluster.links);
  const bytes = record.shown?.bytes;
  const expiry = bytes && decodeValue(bytes, 0).expiresAt;
  return { record, lost, text: textOf(bytes), expiry, held: record.writes.map(nameText) };
}

const textsOf = (writes: readonly Write[]) => writes.map(({ envelope }) => textOf(envelope));

export class Clients {
  readonly oracles = new Map(allKeys.map((key) => [key, new Oracle()]));
  #wordCount = 0;

  constructor(readonly draw: (below: number) => number) {}

  /** @param wanted.ttlMicros Undefined if a value is to stay, and a number to keep its expiry. */
  write(cluster: Cluster, key: string, wanted: { wish: Wish; ttlMicros?: number }): void {
    const { wish, ttlMicros } = wanted;
    if (wish === "decide") return this.#decide(cluster, key);
    const context = cluster.next();
    const before = look(cluster, key);
    const change = this.#changeOf(wish, before.text, cluster.links.isExact);
    if (change === undefined) return;
    const { text, intent } = change;
    const kept = intent === undefined || intent.isReplacing || text === undefined
      ? undefined
      : before.expiry;
    const expiry = ttlMicros === undefined || text === undefined
      ? kept
      : context.version + ttlMicros;
    // The site tells equal writes with one version from a write that was sent twice. Real links add it in transit.
    const writer = `\n\n${cluster.links.name}`;
    const envelope = text === undefined ? undefined : envelopeOf(text, { expiry, writer });
    const update = intent?.isReplacing
      ? undefined
      : intent?.kind !== "sum"
      ? intent?.kind
      : wish === "touch"
      ? wish
      : "add";
    const kind = envelope === undefined ? "delete" : update ?? "set";
    const isChecked = intent?.kind === "derived";
    const writes = localWrites({ key, envelope, intent }, { ...context, writer });
    const after = this.#commit(cluster, key, {
      kind,
      text,
      expiry,
      delta: intent?.delta,
      writes,
      isChecked,
    });
    same([after.text, after.expiry], [text, expiry], "A client does not read what it was answered");
    const losers = before.lost.filter(({ isAmount }) => !isAmount).map(nameText);
    const stillLost = after.lost.map(nameText);
    // A loser that has the value which is written now has nothing more to say, nor has one whose own TTL is over.
    // Nor has the renewal of a counter that now gets the expiry that it asked for.
    const isFulfilled = (one: Write) =>
      one.kind === "sum" && text !== undefined && after.held.includes(nameText(one)) &&
      (expiry ?? Infinity) >= expiryOfWrite(one) - 1_000_000;
    const ended = before.lost.filter((one) =>
      !isOver(one, context.version) && !isFulfilled(one) && losers.includes(nameText(one)) &&
      !stillLost.includes(nameText(one)) &&
      !(after.held.includes(nameText(one)) && (textOf(one.envelope) || undefined) === text)
    );
    ok(ended.length <= Math.max(0, losers.length - lostCountMax), "A write has ended a conflict");
  }

  /** Looks at a record, if it is due. Returns the writes that it has forgotten. */
  tidy(cluster: Cluster, key: string, tidy: Tidy): readonly string[] {
    const writes = changeWrites(key, tidy, cluster.next());
    if (writes.length === 0) return [];
    const { record, held, lost } = look(cluster, key);
    const shown = textOf(viewOf(record.writes, cluster.next().version, cluster.links).envelope);
    const kind = shown === undefined && lost.length === 0 ? "forget" : "dismiss";
    const after = this.#commit(cluster, key, { kind, writes });
    same(after.text, shown, "A tidy has changed a value");
    return kind === "forget" && after.held.length === 0 ? held : [];
  }

  #decide(cluster: Cluster, key: string): void {
    const context = cluster.next();
    const { record, lost } = look(cluster, key);
    if (lost.length === 0) return;
    const loser = lost[this.draw(lost.length)];
    const view = viewOf(record.writes, context.version, cluster.links);
    const isTaken = this.draw(2) === 0 && !loser.isAmount;
    const fewer = without(record.writes, loser.isAmount ? [] : [loser], context);
    if (!isTaken && fewer.length < record.writes.length) {
      const outcome = { writes: fewer, isTold: true };
      const writes = treeWrites(key, { before: record, outcome }, context);
      return void this.#commit(cluster, key, { kind: "dismiss", writes });
    }
    const envelope = isTaken ? takenValue(loser, view) : view.envelope;
    const writes = writesOver(record, { key, envelope, decided: [loser] }, context);
    const [text, expiry] = [textOf(envelope), envelope && decodeValue(envelope, 0).expiresAt];
    const kind = envelope === undefined ? "delete" : "set";
    const after = this.#commit(cluster, key, { kind, text, expiry, writes, isDecision: true });
    const shown = (expiry ?? Infinity) > context.version ? text : undefined;
    same([after.text, after.lost.map(nameText).includes(nameText(loser))], [shown, false]);
  }

  #changeOf(
    wish: Wish,
    text: string | undefined,
    isExact = false,
  ): { text?: string; intent?: Intent & Pick<Deed, "delta"> } | undefined {
    const { draw } = this;
    const word = () => `w${++this.#wordCount}`;
    if (wish === "word") return { text: `"${word()}"` };
    if (wish === "checked word") return { text: `"${word()}"`, intent: replacing };
    if (wish === "constant") return { text: "{}" };
    if (wish === "checked constant") return { text: "{}", intent: replacing };
    if (wish === "checked delete") return text === undefined ? undefined : { intent: derived };
    if (wish === "number") return { text: String(draw(20)) };
    if (wish === "delete") return text === undefined ? undefined : {};
    if (wish === "touch") {
      return text ? { text, intent: { kind: "sum", delta: undefined } } : undefined;
    }
    if (wish === "document" || wish === "patch" || wish === "field add") {
      const document = text?.startsWith("{") ? JSON.parse(text) : { inner: {}, set: [] };
      if (wish === "field add") {
        const sum = JSON.stringify({ ...document, count: (document.count ?? 0) + 1 });
        return { text: sum, intent: derived };
      }
      const parent = draw(3) === 0 ? document.inner : document;
      if (draw(4) > 0) parent[`f${draw(3)}`] = word();
      else document.set.push(word());
      if (draw(3) === 0) delete parent[`f${draw(3)}`];
      if (draw(5) === 0) document.set.shift();
      return { text: JSON.stringify(document), intent: wish === "patch" ? derived : undefined };
    }
    const number = text === undefined ? undefined : Number(text);
    if (Number.isNaN(number)) return undefined;
    const delta = wish === "max" || wish === "min"
      ? undefined
      : [0, 1, 1, -1, 2, 0.1, 0.7][draw(7)];
    const double = delta === undefined ? number : (number ?? 0) + delta;
    const sum = isExact && double ? Math.round(10 * double) / 10 : double;
    if (wish === "add") return { text: String(sum), intent: { kind: "sum", delta } };
    const [kind, operand] = [wish === "min" ? "min" : "max", draw(20)] as const;
    return { text: String(Math[kind](sum ?? operand, operand)), intent: { kind, delta } };
  }

  #commit(
    cluster: Cluster,
    key: string,
    { writes, ...deed }:
      & Pick<Deed, "kind" | "text" | "expiry" | "delta" | "isChecked" | "isDecision">
      & {
        readonly writes: readonly TreeWrite[];
      },
  ) {
    const { version } = cluster.next();
    const before = look(cluster, key, version);
    // A part of a value may have expired since it was last looked at.
    const due = textOf(viewOf(before.record.writes, version, cluster.links).envelope);
    cluster.store.write(writes, version);
    const after = look(cluster, key, version);
    const decided = before.lost.filter((one) => !after.held.includes(nameText(one)));
    const stays = wordsIn(after.text);
    const knew = cluster.met.get(key) ?? 0n;
    const oracle = this.oracles.get(key);
    const now = { time: cluster.world.time, knew };
    // A value that was written without a link has no record, and leaves nothing when it expires.
    const isFleeting = after.expiry !== undefined && !after.record.isStored &&
      cluster.links.prefixes.length === 0;
    const end = isFleeting
      ? oracle?.note({ ...now, kind: "forget", made: [], removed: after.held, ended: [] })
      : 0n;
    const bit = oracle?.note({
      ...deed,
      ...now,
      mergeRules: cluster.links.mergeRules,
      expiryBefore: before.text === undefined ? undefined : before.expiry ?? Infinity,
      hasLost: before.lost.length > 0,
      made: after.record.writes.filter((one) => !before.held.includes(nameText(one))),
      removed: before.held.filter((name) => !after.held.includes(name)),
      ended: wordsIn(before.text, due, ...textsOf(decided)).filter((word) => !stays.includes(word)),
    });
    cluster.met = new Map(cluster.met).set(key, knew | (bit ?? 0n) | (end ?? 0n));
    cluster.commit(writes, version);
    return after;
  }
}
