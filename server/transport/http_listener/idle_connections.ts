/**
 * Keeps the idle connections of the HTTP API within the memory limit.
 *
 * The runtime neither reports nor limits them, and cannot close a single one. They are counted as the file descriptors
 * that no request accounts for. If there are many while the process is near its limit, the port is reopened, which
 * closes the idle connections and lets requests and watches continue.
 *
 * A TLS connection that has not begun its handshake survives that. If such connections keep arriving while no request
 * can start, the port stays closed until they leave.
 *
 * @module
 */
import { DescriptorReserve } from "../../../storage/env/mod.ts";
import type { MemoryPlan } from "../../config/memory_plan.ts";

/** The least resident memory of an idle connection. */
const connectionBytes = 16_384;
/** Connections that take less of the limit are not worth closing. */
const worthRatio = 1 / 64;
/** The time between two closings, unless the node has stopped serving. */
const pauseMs = 1_000;

/** What the check observes and controls. */
export interface IdleConnectionsParts {
  readonly guard: { readonly plan: MemoryPlan; residentBytes(nowMs: number): number };
  readonly isTls: boolean;
  /** Returns the number of descriptors beyond those of requests. Files and other ports are included. */
  unusedCount(): number;
  closeIdle(count: number): Promise<void>;
}

/** Returns a lower bound of the process's open descriptors. @param path A file that can be opened. */
export function openDescriptorCount(path: string): number {
  const trial = new DescriptorReserve();
  trial.fill(path);
  const { othersCount } = trial;
  trial.release();
  return othersCount;
}

/** The check of one process. */
export class IdleConnections {
  /** Set while the port must stay closed. */
  isFull = false;
  readonly #parts: IdleConnectionsParts;
  /** The descriptors that the last closing has left; undefined until they are counted. */
  #leftCount: number | undefined = 0;
  /** The fewest that any closing has left, since the process has been near its limit. */
  #fewestCount = Infinity;
  #closedAtMs = -Infinity;

  constructor(parts: IdleConnectionsParts) {
    this.#parts = parts;
  }

  /** Called about ten times a second, and not before the previous call has ended. */
  check(nowMs: number): Promise<void> | undefined {
    const { guard, isTls, unusedCount, closeIdle } = this.#parts;
    const { limitBytes, resident } = guard.plan;
    const residentBytes = guard.residentBytes(nowMs);
    if (residentBytes < resident.open) {
      this.isFull = false;
      this.#leftCount = 0;
      this.#fewestCount = Infinity;
      return undefined;
    }
    const count = unusedCount();
    const worthCount = worthRatio * limitBytes / connectionBytes;
    const isStopped = residentBytes >= resident.stop;
    if (this.#leftCount === undefined) this.#fewestCount = Math.min(this.#fewestCount, count);
    this.#leftCount = Math.min(this.#leftCount ?? count, count);
    this.isFull = isTls && isStopped && this.#leftCount - this.#fewestCount >= worthCount;
    const idleCount = count - this.#leftCount;
    const isDue = residentBytes >= resident.displace && idleCount >= worthCount &&
      (isStopped || nowMs - this.#closedAtMs >= pauseMs);
    if (this.isFull || !isDue) return undefined;
    this.#leftCount = undefined;
    this.#closedAtMs = nowMs;
    return closeIdle(idleCount);
  }
}
