/**
 * A paged list between its pages. It keeps no reference to a request, which would keep that in memory.
 *
 * @module
 */
import type { Activity } from "../access/activity.ts";
import type { Caller } from "../access/caller.ts";
import type { Exchange } from "./exchange.ts";

/** The facts about a list that its pages do not change. */
export interface CursorFacts {
  readonly leaseId: number;
  readonly version: number;
  readonly shape: string;
}

/** The pin of a cursor, as operators see it. */
export class CursorActivity implements Activity {
  readonly caller: Caller;
  readonly startedAtMs: number;
  readonly operation: string;
  readonly facts: CursorFacts;
  isCancelled: boolean;
  runningId: string | undefined;
  readonly #address: string;

  /** @param exchange The request for the page that takes the pin. */
  constructor(exchange: Exchange, facts: CursorFacts) {
    this.caller = exchange.caller;
    this.startedAtMs = exchange.startedAtMs;
    this.operation = exchange.route?.operation ?? "";
    this.facts = facts;
    this.isCancelled = exchange.isCancelled;
    this.#address = exchange.clientAddress();
  }

  clientAddress(): string {
    return this.#address;
  }
}

/** Names a list in all threads and nodes. A lease ID alone would not do, because cursors can be forged. */
export function cursorNameOf(callerId: string, leaseId: number): string {
  return `${leaseId} ${callerId}`;
}
