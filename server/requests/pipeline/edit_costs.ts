/**
 * Estimates the cost of the stored values that a request has edited. A small patch rewrites the whole document, but
 * neither the request nor its result has that size, so one value is measured after the response.
 *
 * @module
 */
import { SeededRandom } from "../../../storage/env/mod.ts";
import type { Touched } from "../access/audit_notes.ts";
import type { Exchange } from "../exchange/exchange.ts";
import { traitsOf } from "../../node/mod.ts";
import { rewriteCost } from "../../telemetry/request_usage.ts";

/** A mutation, or an operation of a batch. */
export interface Edit {
  readonly op: string;
  readonly key: string;
}

/** Each may hold a value in memory. Further requests are not measured. */
const runningCountMax = 4;
const measureMsMax = 1_000;

export class EditCosts {
  /** The seed is fixed, because the choice causes a read, and simulations must be reproducible. */
  readonly #random = new SeededRandom(1);
  #runningCount = 0;

  /** Reports the cost of all edits of a request, with the one that stands for them. */
  estimate(exchange: Exchange, report: (edit: Edit, cost: number) => void): void {
    const { touched, caller, context: { database, clock, config } } = exchange;
    if (touched === undefined || this.#runningCount >= runningCountMax) return;
    const edits = writesOf(touched).filter(rewritesValue);
    if (edits.length === 0) return;
    const edit = edits[this.#random.below(edits.length)];
    // The cost would reveal the size of a forbidden key.
    if (!caller.rights.has("read", edit.key)) return;
    const deadlineMs = clock.monotonicMs() + measureMsMax;
    const options = { sizeBytesMax: config.valueSizeBytesMax, deadlineMs };
    this.#runningCount++;
    Promise.try(() => database.measure([edit.key], options))
      .finally(() => this.#runningCount--)
      .then((sizeBytes) => report(edit, rewriteCost(edits.length * sizeBytes)))
      // A failed measurement only lowers an estimate.
      .catch(() => {});
  }
}

function writesOf(touched: Touched): readonly Edit[] {
  if ("asked" in touched) return touched.asked.filter((one) => !(one instanceof Error)) as Edit[];
  return "kind" in touched && touched.kind === "transaction" ? touched.mutations : [];
}

function rewritesValue(write: Edit): boolean {
  const kind = traitsOf(write)?.writes;
  return kind === "document" || kind === "suffix";
}
