/**
 * The data thread's side of the holds and watches of a front (`front_database.ts`, `front_watches.ts`). The front gives
 * each a number. All end with the port.
 *
 * ```
 * next     number of the watch ─▶ position | batch; or position | count | events
 * event    the number under which it has crossed before, or its fields
 * ```
 *
 * @module
 */
import {
  type Database,
  type HoldOptions,
  ShardError,
  type SnapshotHold,
  type SnapshotHolder,
  type StoredValue,
  type Watch,
  type WatchBatch,
  type WatchEvent,
  type WatchRequest,
} from "../node/mod.ts";
import { type ByteReader, type ByteWriter, invariant } from "../../storage/env/mod.ts";
import { readData, writeData } from "../transport/thread_channels/data_codec.ts";
import type { Port } from "../transport/thread_channels/port.ts";
import { withLease } from "../node/mod.ts";

/** Code of the hot call for the next batch of a watch. */
export const nextCode = 16;

/** A snapshot on its way. A list may read a later version than the one that is held. */
export type HeldVersion = Pick<SnapshotHold, "id" | "version">;

/** The next batch of a watch, and its position behind it. */
export interface WatchReport {
  readonly batch: WatchBatch | undefined;
  readonly through: number;
}

/** Keeps the holds of a front. @returns A function that finds the snapshot of a read. */
export function serveHolds(port: Port, database: Database): (held: HeldVersion) => SnapshotHold {
  const holds = new Map<string, SnapshotHold>();
  port.handle("hold", ([id, holder, options]: [string, SnapshotHolder, HoldOptions]) => {
    const onEnded = (isByOperator = false): void => port.note("hold_ended", [id, isByOperator]);
    const hold = database.hold(holder, { ...options, onEnded });
    holds.set(id, hold);
    return hold.version;
  });
  port.handle("hold_release", (id: string) => {
    holds.get(id)?.release();
    holds.delete(id);
  });
  port.onClose(() => holds.forEach((hold) => hold.release()));
  return ({ id, version }) => {
    const hold = holds.get(id);
    if (hold === undefined) {
      const { oldestVersion } = database.retention();
      const message = "Cannot read: the snapshot has ended";
      throw new ShardError("version_vacuumed", message, { oldestVersion });
    }
    return {
      id: hold.id,
      version,
      get isEnded() {
        return hold.isEnded;
      },
      release() {},
    };
  };
}

/** Keeps the watches of a front. Each gives a batch only when it is asked. */
export function serveWatches(port: Port, database: Pick<Database, "watch">): void {
  const watches = new Map<number, Watch>();
  const sent = new Recent<WatchEvent, number>();
  port.handle("watch", ([number, request]: [number, WatchRequest]) => {
    const watch = database.watch(request);
    watches.set(number, watch);
    return watch.version;
  });
  port.handle("watch_close", (number: number) => {
    watches.get(number)?.close();
    watches.delete(number);
  });
  port.onClose(() => watches.forEach((watch) => watch.close()));
  port.serve(nextCode, (question, id) => {
    const watch = watches.get(readData(question));
    const write = (out: ByteWriter, batch: WatchBatch | undefined) =>
      writeReport(out, { batch, through: watch?.version ?? 0 }, sent);
    port.answerLater(id, write, watch?.next() ?? Promise.resolve(undefined));
  });
}

/** Returns the memory of an event, roughly. */
export function sizeOf({ key, value, previous }: WatchEvent): number {
  return 128 + key.length + (value?.bytes.length ?? 0) + (previous?.bytes.length ?? 0);
}

function writeReport(out: ByteWriter, report: WatchReport, sent: Recent<WatchEvent, number>): void {
  const { batch, through } = report;
  out.u64(through);
  if (batch?.kind !== "events") return writeData(out, batch);
  writeData(out, batch.events.length);
  for (const event of batch.events) {
    const number = sent.get(event);
    writeData(out, number);
    if (number !== undefined) continue;
    sent.add(event, sent.count, sizeOf(event));
    writeData(out, event.kind);
    out.latin1Prefixed(event.key);
    out.u64(event.version);
    writeValue(out, event.value);
    writeValue(out, event.previous);
    writeData(out, event.cluster);
    writeData(out, event.isPreviousDeferred);
  }
}

/** Reads the answer to a call for the next batch. To be called for each, in their order. */
export function readReport(reader: ByteReader, received: Recent<number, WatchEvent>): WatchReport {
  const through = reader.u64();
  const head = readData<WatchBatch | number | undefined>(reader);
  if (typeof head !== "number") return { batch: head, through };
  const events = [];
  while (events.length < head) {
    const number = readData<number | undefined>(reader);
    const event: WatchEvent | undefined = number !== undefined ? received.get(number) : {
      kind: readData(reader),
      key: reader.latin1Prefixed(),
      version: reader.u64(),
      value: readValue(reader),
      previous: readValue(reader),
      cluster: readData(reader),
      ...readData<true | undefined>(reader) && { isPreviousDeferred: true },
      shown: undefined,
    };
    invariant(event !== undefined, "Both ends of a port remember the same events");
    if (number === undefined) received.add(received.count, event, sizeOf(event));
    events.push(event);
  }
  return { batch: { kind: "events", events }, through };
}

/** Leaves out `counters`. Only the etcd port reads them, and it runs on the main thread. */
export function writeValue(out: ByteWriter, value: StoredValue | undefined): void {
  writeData(out, value?.bytes);
  if (value === undefined) return;
  writeData(out, value.contentType);
  out.u64(value.version);
  writeData(out, value.expiresAt);
  writeData(out, value.lease);
}

/** Copies the bytes: an event may wait long, and a view would keep its whole message alive. */
function readValue(reader: ByteReader): StoredValue | undefined {
  const bytes = readData<Uint8Array | undefined>(reader)?.slice();
  return bytes && withLease({
    bytes,
    contentType: readData<string>(reader),
    version: reader.u64(),
    expiresAt: readData<number | undefined>(reader),
  }, readData(reader));
}

/** As much as the queue of a watch takes: one that is further behind reads events of its own from the tree. */
const recentSizeBytes = 1_048_576;

/** The last events that have crossed a port. Both ends add the same ones in the same order, and so forget alike. */
export class Recent<Key, Value> {
  /** Number of all that were ever added. */
  count = 0;
  #young = new Map<Key, Value>();
  #old = new Map<Key, Value>();
  #youngSizeBytes = 0;

  get(key: Key): Value | undefined {
    return this.#young.get(key) ?? this.#old.get(key);
  }

  add(key: Key, value: Value, sizeBytes: number): void {
    if (this.#youngSizeBytes >= recentSizeBytes) {
      [this.#old, this.#young, this.#youngSizeBytes] = [this.#young, new Map(), 0];
    }
    this.#young.set(key, value);
    this.#youngSizeBytes += sizeBytes;
    this.count++;
  }
}
