/**
 * Generates documents from their numbers, so that a restored copy can be verified without the original.
 *
 * @module
 */
import { hash } from "node:crypto";

/** The size of a key with its value, rounded down. */
export const documentSizeBytes = 500;
export const prefix = "order/";
const ordersPerCustomer = 100;
const linesPerChunk = 1_000;
/** A prime above every count. Its multiples visit all documents in a scattered order. */
const stride = 2_654_435_761n;

/** A generated value. */
export interface Order {
  readonly id: string;
  readonly customer: number;
  readonly revision: number;
  readonly notes: string;
}

/** The documents of one run. The first half is under `order/a/`, and the second under `order/b/`. */
export class Documents {
  readonly count: number;
  readonly customerCount: number;
  readonly #revisions: Uint16Array;

  /** @param revisions One for each document, of which there must be an even number. */
  constructor(revisions: Uint16Array) {
    this.count = revisions.length;
    this.customerCount = Math.ceil(this.count / ordersPerCustomer);
    this.#revisions = revisions;
  }

  keyOf(number: number): string {
    return prefix + this.#idOf(number);
  }

  /** Returns the current value of a document. */
  valueOf(number: number): Order {
    const revision = this.#revisions[number];
    const random = hash("sha512", `${number}/${revision}`);
    const customer = parseInt(random.slice(0, 8), 16) % this.customerCount;
    const notes = random.padEnd(424, " Leave the parcel at the front desk, and ring twice.");
    return { id: this.#idOf(number), customer, revision, notes };
  }

  /** Changes a document, including its indexed field, and returns the new value. */
  revise(number: number): Order {
    this.#revisions[number]++;
    return this.valueOf(number);
  }

  /** Yields one part of all documents as NDJSON, in a scattered order. */
  *chunks(part: number, partCount: number): Generator<Uint8Array> {
    const encoder = new TextEncoder();
    const lines: string[] = [];
    const startOf = (part: number): number => Math.floor(this.count * part / partCount);
    for (let position = startOf(part); position < startOf(part + 1); position++) {
      const number = Number(BigInt(position) * stride % BigInt(this.count));
      lines.push(`${JSON.stringify(this.valueOf(number))}\n`);
      if (lines.length === linesPerChunk) yield encoder.encode(lines.splice(0).join(""));
    }
    yield encoder.encode(lines.join(""));
  }

  #idOf(number: number): string {
    return `${number < this.count / 2 ? "a" : "b"}/${String(number).padStart(10, "0")}`;
  }
}
