/**
 * Tells jobs from the values that a program writes under their names, by the rule of `server/queues/item_roles.ts`.
 *
 * @module
 */
import { exactJson } from "../documents/mutations.ts";
import type { Stored } from "./memory_state.ts";

export type Role = "job" | "copy" | "receipt";

/** The roles of the keys that have the name of an item. */
export class MemoryRoles {
  readonly #byKey = new Map<string, Role>();
  /** For reverts. */
  readonly #byValue = new WeakMap<Stored, Role>();
  /** The payload of each delivered job, by its first key and by those of its deliveries. Null once a receipt had the key. */
  readonly #delivered = new Map<string, string | null>();

  of(key: string): Role | undefined {
    return this.#byKey.get(key);
  }

  ofEarlier(value: Stored): Role | undefined {
    return this.#byValue.get(value);
  }

  /** Tells whether a take can deliver a key. */
  isItem(key: string): boolean {
    return (this.of(key) ?? "receipt") !== "receipt";
  }

  /** Returns the role of a program's write. @param isLive Tells whether the job that had the key first still exists. */
  ofWrite(key: string, value: Stored, isLive: () => boolean): Role {
    const payload = this.#delivered.get(key);
    const isReceipt = payload !== undefined && (payload !== payloadOf(value) || isLive());
    return this.of(key) ?? (isReceipt ? "receipt" : "copy");
  }

  set(key: string, value: Stored | undefined, role: Role | undefined): void {
    if (value === undefined || role === undefined) return void this.#byKey.delete(key);
    this.#byKey.set(key, role);
    this.#byValue.set(value, role);
    if (role === "receipt") this.#delivered.set(key, null);
  }

  noteDelivery(key: string, value: Stored): void {
    this.#delivered.set(key, payloadOf(value));
  }
}

function payloadOf({ value, valueBase64 }: Stored): string {
  return exactJson.stringify([value, valueBase64]);
}
