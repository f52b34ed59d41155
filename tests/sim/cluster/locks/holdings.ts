/**
 * Checks what the holders of one lock, or of one leased key, believe against each other and against the database.
 *
 * A holder believes in its claim from the start of its callback until it returns or its `signal` aborts. The signal of
 * a paused or dead process is read as if that process resumed at this moment.
 *
 *  1. When a holder begins, no other believes in its claim (LCK-1).
 *  2. A read finds the holder's value for as long as it believes in its claim (LCK-2).
 *  3. Each fencing token exceeds all earlier ones (LCK-1).
 *
 * These depend on the nodes' clocks. While those are wrong, only this remains of them: a token exceeds those that were
 * known before its call of `lock()`.
 *
 * @module
 */
import type { Holding } from "../../../../client/mod.ts";
import type { ClientProcess } from "../client_process.ts";
import { ask, type ClusterStage, memberOf, sleep } from "../cluster_clients.ts";
import { inBackground } from "../workload_tools.ts";

/** A holder's claim to a key. */
export interface Claim {
  readonly key: string;
  /** The value that only this holder writes. */
  readonly value: string;
  readonly process: Pick<ClientProcess, "enter">;
  readonly holding: Holding;
  /** How much earlier than `remainingMs` the signal aborts. */
  readonly graceMs: number;
  /** Set for a lock. `floor` is `lastToken` at the call of `lock()`. */
  readonly fencing?: { readonly token: string; readonly floor: string };
}

/** A claim that is being checked. */
export interface WatchedClaim extends Disposable {
  /** Returns whether its holder still believes in it, and the clocks justify that. */
  isHealthy(): boolean;
}

/** Time for a read before a signal aborts. */
const probeLeadMs = 15;

/** The claims to one lock, or to leased keys. */
export class Holdings {
  /** Claims so far. */
  count = 0;
  /** The highest fencing token so far. */
  lastToken = "";
  readonly #stage: ClusterStage;
  readonly #areClocksSound: () => boolean;
  readonly #open = new Set<Claim>();

  constructor(stage: ClusterStage, areClocksSound: () => boolean) {
    this.#stage = stage;
    this.#areClocksSound = areClocksSound;
  }

  /** Checks a new claim, and watches it until the result is disposed. */
  begin(claim: Claim): WatchedClaim {
    const { key, value, fencing } = claim;
    const { wrongs } = this.#stage.notes;
    const isTimed = this.#areClocksSound();
    this.count++;
    for (const other of this.#open) {
      if (other.key !== key || !this.#isBelieved(other) || !isTimed) continue;
      wrongs.push(`${key} is ${value} while it is ${other.value}`);
    }
    if (fencing !== undefined) {
      const floor = isTimed ? this.lastToken : fencing.floor;
      if (fencing.token <= floor) wrongs.push(`${key} has token ${fencing.token} after ${floor}`);
      if (fencing.token > this.lastToken) this.lastToken = fencing.token;
    }
    this.#open.add(claim);
    inBackground(this.#stage, this.#probe(claim));
    return {
      isHealthy: () => this.#isBelieved(claim) && this.#areClocksSound(),
      [Symbol.dispose]: () => void this.#open.delete(claim),
    };
  }

  /** Reads the key of a holder that has not renewed, just before its signal aborts. */
  async #probe(claim: Claim): Promise<void> {
    const stage = this.#stage;
    const { key, process, holding, graceMs } = claim;
    while (this.#isBelieved(claim)) {
      const leftMs = process.enter(() => holding.remainingMs) - graceMs;
      await sleep(stage, Math.max(probeLeadMs, Math.min(leftMs / 2 + 200, leftMs - probeLeadMs)));
      const member = memberOf(stage);
      const isDue = process.enter(() => holding.remainingMs) - graceMs < 2 * probeLeadMs;
      if (!isDue || member === undefined || !this.#open.has(claim)) continue;
      const read = await ask(stage, member, (node) => node.database.get(key, member.deadline(200)));
      if (read === undefined || !this.#isBelieved(claim) || !this.#areClocksSound()) continue;
      const found = read.value && new TextDecoder().decode(read.value.bytes);
      if (found === claim.value) continue;
      stage.notes.wrongs.push(`${key} is ${found ?? "gone"} before "${claim.value}" is aborted`);
      return;
    }
  }

  #isBelieved(claim: Claim): boolean {
    const { process, holding } = claim;
    if (this.#open.has(claim) && process.enter(() => holding.signal.aborted)) {
      this.#open.delete(claim);
    }
    return this.#open.has(claim);
  }
}
