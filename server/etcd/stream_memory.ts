/**
 * Bounds what streams keep before it becomes a response. The connection's budget counts it from then on.
 *
 * Each stream encodes its own copy of a value. So large responses are encoded a few at a time, by the connections in
 * rotation, and sockets and the garbage collector run in between.
 *
 * @module
 */
import { type Clock, PeriodicTask } from "../../storage/env/mod.ts";
import { Shares } from "../middleware/shares.ts";
import type { MessageStream } from "./stream.ts";

/** Who is charged for a stream. */
export interface StreamClient {
  readonly tenant: string;
  /** Identifies its connection. */
  readonly connection: string;
}

/** The part of a stream that its account uses. */
export type CountedStream = Pick<MessageStream, "ended" | "isCongested" | "drained">;

/** A smaller response needs no permit. */
const smallSizeBytesMax = 32_768;
const roundSizeBytes = 2_097_152;
const roundMs = 1;

/** Bytes of which a tenant and a connection may each hold only as many as are still free. */
export class StreamBudget {
  readonly #tenants: Shares;
  readonly #connections: Shares;

  constructor(sizeBytes: number, isShared: () => boolean) {
    this.#tenants = new Shares(sizeBytes, isShared);
    this.#connections = new Shares(sizeBytes, () => true);
  }

  /** Reserves memory until the returned function is called; undefined if it does not fit. */
  reserve({ tenant, connection }: StreamClient, sizeBytes: number): (() => void) | undefined {
    if (!this.#tenants.hasRoom(tenant, sizeBytes)) return undefined;
    if (!this.#connections.hasRoom(connection, sizeBytes)) return undefined;
    this.#tenants.take(tenant, sizeBytes);
    this.#connections.take(connection, sizeBytes);
    return () => {
      this.#tenants.give(tenant, sizeBytes);
      this.#connections.give(connection, sizeBytes);
    };
  }
}

/** The permits of a node to encode large responses. */
export class EncodingPermits {
  /** By connection. */
  readonly #waiting = new Map<string, { readonly sizeBytes: number; grant(): void }[]>();
  readonly #rounds: PeriodicTask;
  #leftBytes = roundSizeBytes;

  constructor(clock: Clock, signal: AbortSignal) {
    this.#rounds = new PeriodicTask({
      clock,
      signal,
      periodMs: roundMs,
      run: () => this.#runRound(),
    });
  }

  /** Takes a permit if the current round has one left. */
  take(sizeBytes: number): boolean {
    if (this.#leftBytes <= 0) return false;
    this.#leftBytes -= sizeBytes;
    this.#rounds.start();
    return true;
  }

  /** Waits for a permit. */
  acquire(connection: string, sizeBytes: number): Promise<void> {
    if (this.take(sizeBytes)) return Promise.resolve();
    const queue = this.#waiting.get(connection) ?? [];
    this.#waiting.set(connection, queue);
    return new Promise((grant) => queue.push({ sizeBytes, grant }));
  }

  #runRound(): "idle" {
    this.#leftBytes = roundSizeBytes;
    for (const [connection, queue] of this.#waiting) {
      if (!this.take(queue[0].sizeBytes)) break;
      queue.shift()?.grant();
      this.#waiting.delete(connection);
      if (queue.length > 0) this.#waiting.set(connection, queue);
    }
    return "idle";
  }
}

/** What the streams of a node share. */
export interface StreamMemory {
  /** For events and renewals that wait. */
  readonly backlog: StreamBudget;
  readonly permits: EncodingPermits;
}

/** The memory of one stream. */
export class StreamAccount {
  readonly #memory: StreamMemory;
  readonly #stream: CountedStream;
  readonly #client: StreamClient;
  #hasPermit = false;
  #acquiring: Promise<void> | undefined;

  constructor(memory: StreamMemory, stream: CountedStream, client: StreamClient) {
    this.#memory = memory;
    this.#stream = stream;
    this.#client = client;
  }

  /** Tells whether a response may be sent now. If so, the caller must send it. */
  admit(sizeBytes: number): boolean {
    if (this.#stream.isCongested) return false;
    if (sizeBytes <= smallSizeBytesMax) return true;
    const isAdmitted = this.#hasPermit || this.#memory.permits.take(sizeBytes);
    this.#hasPermit = false;
    return isAdmitted;
  }

  /** Resolves once it is worth calling `admit` again, or the stream has ended. */
  async sendable(sizeBytes: number): Promise<void> {
    await this.#stream.drained();
    if (sizeBytes <= smallSizeBytesMax || this.#hasPermit || this.#stream.ended.aborted) return;
    await (this.#acquiring ??= this.#memory.permits.acquire(this.#client.connection, sizeBytes)
      .then(() => {
        this.#hasPermit = true;
        this.#acquiring = undefined;
      }));
  }

  /** Reserves memory for waiting work until the returned function is called; undefined if it does not fit. */
  hold(sizeBytes: number): (() => void) | undefined {
    return this.#memory.backlog.reserve(this.#client, sizeBytes);
  }
}
