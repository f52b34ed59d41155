/**
 * Bounds what streams keep before it becomes a response. The connection's budget counts it from then on.
 *
 * Each stream encodes its own copy of a value. So large responses are encoded a few at a time, by the connections in
 * rotation, and sockets and the garbage collector run in between. A connection with much unread output is
 * _stalled_. It still gets a few, because its client may be reading only some of its streams.
 *
 * @module
 */
import {
  type Clock,
  type MemoryPool,
  PeriodicTask,
  Reservation,
  Shares,
} from "../../../storage/env/mod.ts";
import type { MemoryPlan } from "../../config/memory_plan.ts";
import type { MessageStream } from "./stream.ts";

/** Who is charged for a stream. */
export interface StreamClient {
  readonly tenant: string;
  /** Identifies its connection. */
  readonly connection: string;
  /** The buffers of its connection. */
  readonly buffers?: { readonly heldBytes: number };
}

/** The part of a stream that its account uses. */
export type CountedStream = Pick<MessageStream, "ended" | "isCongested" | "drained">;

/** A smaller response needs no permit. */
const smallSizeBytesMax = 8_192;
/** Assumed size of the first events of a watch that starts in the past. */
const replaySizeBytes = 131_072;
const roundMs = 5;
const roundSizeBytesMax = 16_777_216;
/** The part of a round that stalled connections may take. */
const stalledRatio = 1 / 128;

/** Bytes of which a tenant has its share, and a connection may hold only as many as are still free. */
export class StreamBudget {
  readonly #pool: MemoryPool;
  readonly #connections: Shares;

  constructor(pool: MemoryPool) {
    this.#pool = pool;
    this.#connections = new Shares(() => pool.capacityBytes, () => true);
  }

  /** Reserves memory until the returned function is called; undefined if it does not fit. */
  reserve({ tenant, connection }: StreamClient, sizeBytes: number): (() => void) | undefined {
    if (!this.#pool.hasRoom(tenant, sizeBytes)) return undefined;
    if (!this.#connections.hasRoom(connection, sizeBytes)) return undefined;
    const reservation = new Reservation(this.#pool, tenant);
    reservation.resize(sizeBytes);
    this.#connections.take(connection, sizeBytes);
    return () => {
      reservation.resize(0);
      this.#connections.give(connection, sizeBytes);
    };
  }
}

/** The permits of a node to encode large responses. */
export class EncodingPermits {
  /** By connection. */
  readonly #waiting = new Map<
    string,
    { readonly client: StreamClient; readonly sizeBytes: number; grant(): void }[]
  >();
  /** The last turn that was queued in each line. */
  readonly #lastTurns = new Map<string, Promise<void>>();
  readonly #clock: Clock;
  readonly #rounds: PeriodicTask;
  readonly #memory: { readonly plan: MemoryPlan };
  /** Negative after a response that is larger than a round. */
  #leftBytes: number;
  #stalledLeftBytes = 0;

  constructor(
    memory: { readonly plan: MemoryPlan },
    { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
  ) {
    this.#clock = clock;
    this.#memory = memory;
    this.#leftBytes = this.#roundSizeBytes;
    this.#rounds = new PeriodicTask({
      clock,
      signal,
      periodMs: roundMs,
      run: () => this.#runRound(),
    });
  }

  get #roundSizeBytes(): number {
    return Math.min(roundSizeBytesMax, roundMs * this.#memory.plan.encodedBytesPerMs);
  }

  isStalled({ buffers }: StreamClient): boolean {
    return (buffers?.heldBytes ?? 0) > this.#roundSizeBytes;
  }

  /** Takes a permit if the current round has one left. */
  take(client: StreamClient, sizeBytes: number): boolean {
    this.#rounds.start();
    if (this.#leftBytes <= 0) return false;
    if (this.isStalled(client)) {
      if (this.#stalledLeftBytes <= 0) return false;
      this.#stalledLeftBytes -= sizeBytes;
    }
    this.#leftBytes -= sizeBytes;
    return true;
  }

  /** Counts memory that was allocated without a permit. Later rounds pay for it. */
  charge(sizeBytes: number): void {
    this.#leftBytes -= sizeBytes;
    this.#rounds.start();
  }

  /** Waits for a permit. */
  acquire(client: StreamClient, sizeBytes: number): Promise<void> {
    if (this.take(client, sizeBytes)) return Promise.resolve();
    const { connection } = client;
    const queue = this.#waiting.get(connection) ?? [];
    this.#waiting.set(connection, queue);
    return new Promise((grant) => queue.push({ client, sizeBytes, grant }));
  }

  /**
   * Waits for a permit to encode one piece of a large response. A connection gets one per turn of the event loop,
   * however many responses it has, and so do all stalled connections and busy streams together.
   */
  acquirePiece(client: StreamClient, sizeBytes: number, isBusy: boolean): Promise<void> {
    // In a queue of its own: the connection's other responses may be waiting for this one to end.
    const pieces = { tenant: client.tenant, connection: `${client.connection} pieces` };
    const wait = () => this.acquire(pieces, sizeBytes).then(() => this.#clock.yield());
    return this.#inLine(
      pieces.connection,
      () => isBusy || this.isStalled(client) ? this.#inLine("shared", wait) : wait(),
    );
  }

  async #inLine(line: string, wait: () => Promise<void>): Promise<void> {
    const turn = this.#lastTurns.get(line)?.then(wait) ?? wait();
    this.#lastTurns.set(line, turn);
    await turn;
    if (this.#lastTurns.get(line) === turn) this.#lastTurns.delete(line);
  }

  #runRound(): "idle" | undefined {
    this.#leftBytes = Math.min(0, this.#leftBytes) + this.#roundSizeBytes;
    this.#stalledLeftBytes = Math.min(0, this.#stalledLeftBytes) +
      stalledRatio * this.#roundSizeBytes;
    for (const [connection, queue] of this.#waiting) {
      if (this.#leftBytes <= 0) break;
      if (!this.take(queue[0].client, queue[0].sizeBytes)) continue;
      queue.shift()?.grant();
      this.#waiting.delete(connection);
      if (queue.length > 0) this.#waiting.set(connection, queue);
    }
    return this.#leftBytes === this.#roundSizeBytes ? "idle" : undefined;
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

  get isStalled(): boolean {
    return this.#memory.permits.isStalled(this.#client);
  }

  /** Identifies the connection of the stream. */
  get connection(): string {
    return this.#client.connection;
  }

  /**
   * Tells whether a response may be sent now. If so, the caller must send it.
   *
   * @param isInPieces Its pieces get permits of their own, so only a stalled connection needs one for the whole.
   */
  admit(sizeBytes: number, isInPieces = false): boolean {
    const { permits } = this.#memory;
    if (this.#stream.isCongested) return false;
    if (sizeBytes <= smallSizeBytesMax) return true;
    const isAdmitted = this.#hasPermit || (isInPieces && !this.isStalled) ||
      permits.take(this.#client, sizeBytes);
    this.#hasPermit = false;
    return isAdmitted;
  }

  /** Resolves once it is worth calling `admit` again, or the stream has ended. */
  async sendable(sizeBytes: number): Promise<void> {
    await this.#stream.drained();
    if (sizeBytes <= smallSizeBytesMax || this.#hasPermit || this.#stream.ended.aborted) return;
    await (this.#acquiring ??= this.#memory.permits.acquire(this.#client, sizeBytes)
      .then(() => {
        this.#hasPermit = true;
        this.#acquiring = undefined;
      }));
  }

  /** Waits until a watch may begin to read the history. */
  replayable(): Promise<void> {
    return this.#memory.permits.acquire(this.#client, replaySizeBytes);
  }

  /** Waits until the next piece of a large response may be encoded. Its client has read the one before. */
  pace(sizeBytes: number, isBusy: boolean): Promise<void> {
    return this.#memory.permits.acquirePiece(this.#client, sizeBytes, isBusy);
  }

  /** Counts events that were read in vain, which delays further replays. */
  discarded(sizeBytes: number): void {
    this.#memory.permits.charge(sizeBytes);
  }

  /** Reserves memory for waiting work until the returned function is called; undefined if it does not fit. */
  hold(sizeBytes: number): (() => void) | undefined {
    return this.#memory.backlog.reserve(this.#client, sizeBytes);
  }
}
