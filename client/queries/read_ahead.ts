/**
 * Keeps reading a watch or a list while its consumer is busy, so that its position on the server does not expire.
 *
 * @module
 */
import { addAbortListener, removeAbortListener } from "../core/abort_listeners.ts";
import { host, type Timer } from "../core/host.ts";
import { alarm } from "../core/time.ts";

/** Options of {@linkcode readAhead}. */
export interface ReadAheadOptions<Item> {
  /** Returns the approximate size of an item in bytes. An item of size 0 replaces a preceding one of size 0. */
  sizeOf(item: Item): number;
  /** Reads one more item in each interval while the buffer is full, which renews the cursor of a list. */
  readonly renews?: boolean;
  /** Each discards the buffer, and aborts the source. */
  readonly signals: readonly (AbortSignal | undefined)[];
  /** Only stops reading ahead. */
  readonly closing?: AbortSignal;
}

/** Opens the source. While `isFull` returns true, it should yield the smallest items that it can. */
export type Source<Item> = (signal: AbortSignal, isFull: () => boolean) => AsyncGenerator<Item>;

/** A quarter of the time for which the server keeps a cursor, or a stream that is not read. */
const intervalMs = 15_000;
const sizeBytesMax = 16_777_216;
/** An hour. An iterator that was dropped without `return` must not pin a snapshot forever. */
const renewalCountMax = 240;

/** Yields the items of a source. Reads only on demand until the consumer is found busy. */
export async function* readAhead<Item>(
  open: Source<Item>,
  options: NoInfer<ReadAheadOptions<Item>>,
): AsyncGenerator<Item> {
  const reader = new Reader(open, options);
  try {
    for (let next = await reader.next(); next; next = await reader.next()) yield next.item;
  } finally {
    await reader.close();
  }
}

interface Buffered<Item> {
  readonly item: Item;
  readonly sizeBytes: number;
}

class Reader<Item> {
  readonly #options: ReadAheadOptions<Item>;
  readonly #source: AsyncGenerator<Item>;
  readonly #ending: ReturnType<typeof alarm>;
  readonly #buffer: Buffered<Item>[] = [];
  #sizeBytes = 0;
  #timer: Timer | undefined;
  #reading: Promise<void> | undefined;
  #isAhead = false;
  #renewalCount = 0;
  /** Set once the source has ended. Its failure is thrown after the buffered items. */
  #end: { readonly error?: unknown } | undefined;

  constructor(open: Source<Item>, options: ReadAheadOptions<Item>) {
    this.#options = options;
    this.#ending = alarm(Infinity, ...options.signals);
    this.#ending.signal.onabort = this.#stopTimer;
    this.#source = open(this.#ending.signal, () => this.#isFull);
  }

  get #isFull(): boolean {
    return this.#sizeBytes >= sizeBytesMax;
  }

  /** Returns undefined at the end. @throws the source's failure, or the reason of a signal. */
  async next(): Promise<Buffered<Item> | undefined> {
    this.#renewalCount = 0;
    if (this.#buffer.length > 0) this.#ending.signal.throwIfAborted();
    else if (!this.#end) {
      this.#isAhead = false;
      await this.#read();
    }
    const next = this.#buffer.shift();
    if (!next && this.#end && "error" in this.#end) throw this.#end.error;
    this.#sizeBytes -= next?.sizeBytes ?? 0;
    this.#fill();
    this.#schedule();
    return next;
  }

  async close(): Promise<void> {
    this.#finish({});
    if (this.#reading) this.#ending.abort();
    this.#ending.clear();
    await this.#source.return(undefined);
  }

  #schedule(): void {
    if (this.#timer !== undefined || this.#end || this.#ending.signal.aborted) return;
    const { closing } = this.#options;
    if (closing?.aborted) return;
    if (closing) addAbortListener(closing, this.#stopTimer);
    this.#timer = host.setTimeout(() => {
      this.#stopTimer();
      // If a read is in progress on demand, the consumer is waiting for it.
      this.#isAhead ||= !this.#reading;
      this.#fill();
      if (!this.#options.renews || this.#renewalCount++ >= renewalCountMax) return;
      void this.#read();
      this.#schedule();
    }, intervalMs);
    // It must not keep the process alive.
    (this.#timer as { unref?(): void }).unref?.();
  }

  readonly #stopTimer = (): void => {
    host.clearTimeout(this.#timer);
    this.#timer = undefined;
    if (this.#options.closing) removeAbortListener(this.#options.closing, this.#stopTimer);
  };

  #fill(): void {
    if (this.#isAhead && !this.#isFull && !this.#end) void this.#read();
  }

  #read(): Promise<void> {
    return this.#reading ??= this.#source.next().then(({ done, value: item }) => {
      this.#reading = undefined;
      if (done) return this.#finish({});
      const sizeBytes = this.#isAhead ? this.#options.sizeOf(item) : 1;
      if (sizeBytes === 0 && this.#buffer.at(-1)?.sizeBytes === 0) this.#buffer.pop();
      this.#buffer.push({ item, sizeBytes });
      this.#sizeBytes += sizeBytes;
      this.#fill();
    }, (error) => this.#finish({ error }));
  }

  #finish(end: { readonly error?: unknown }): void {
    this.#end = end;
    this.#stopTimer();
    if (this.#buffer.length === 0) this.#ending.clear();
  }
}

/** Returns the approximate size of parsed JSON in bytes. */
export function jsonSizeOf(value: unknown): number {
  return JSON.stringify(value, (_, part) => typeof part === "bigint" ? `${part}` : part).length;
}
