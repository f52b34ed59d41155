/**
 * One process with a simulated disk and object store, whose calls an observer can fail.
 *
 * @module
 */
import { EncryptedStore } from "../../../storage/archive/encrypted_store.ts";
import {
  CodedError,
  type Disk,
  DiskError,
  KeyRing,
  type Random,
} from "../../../storage/env/mod.ts";
import { ArchiveError, type ObjectStore } from "../../../storage/mod.ts";
import { keyOf } from "../../support/storage/key_fixture.ts";
import type { OperationKind } from "../disk/disk_faults.ts";
import type { DiskImage } from "../disk/disk_image.ts";
import type { Scheduler } from "../time/scheduler.ts";
import { SimClock } from "../time/sim_clock.ts";
import { SimDisk } from "../disk/sim_disk.ts";

/** What outlasts a process. */
export interface Stored {
  readonly image: DiskImage;
  readonly objects: Map<string, Uint8Array>;
}

/** A call to the disk or the object store. */
export interface Call {
  readonly kind: OperationKind | "put" | "get" | "list objects" | "delete";
  readonly path: string;
}

/** How a call fails. A write that fails early has still written a part. */
export type FailureMode = "before its effect" | "after its effect" | "with a full disk";

/** Options of a {@linkcode Machine}. */
export interface MachineOptions {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly isEncrypted: boolean;
  /** Decides whether a call fails. */
  onCall?(call: Call): FailureMode | undefined;
  /** Called after each attempt of a step. */
  onAttempt?(): void;
}

/** The duration of every asynchronous call. */
export const latencyMs = 0.25;
const retryMs = 500;
const attemptCountMax = 20;

/** The environment of a scenario. */
export class Machine {
  readonly clock: SimClock;
  readonly random: Random;
  readonly disk: Disk;
  readonly store: ObjectStore;
  /** While this is false, no call fails. */
  isExposed = true;
  readonly #options: MachineOptions;
  readonly #disk: SimDisk;
  readonly #fatal = Promise.withResolvers<unknown>();
  /** The error to throw once the current disk call has taken effect. */
  #lateError: DiskError | undefined;

  constructor({ image, objects }: Stored, options: MachineOptions) {
    const { scheduler, random, isEncrypted } = this.#options = options;
    const clock = this.clock = new SimClock(scheduler);
    const keys = isEncrypted ? [keyOf("k1")] : [];
    this.random = random;
    this.#disk = new SimDisk(image, {
      clock,
      keys: isEncrypted ? new KeyRing(keys, { random: random.fork("disk") }) : undefined,
      latencyMs: () => latencyMs,
      hasAsyncRemoval: true,
      onOperation: (call) => this.#onDiskCall(call),
    });
    this.disk = this.#withLateErrors(this.#disk);
    this.store = new EncryptedStore(this.#storeOf(objects), {
      keys,
      clock,
      random: random.fork("store"),
    });
  }

  /** Resolves with the error for which the process must exit. */
  get fatal(): Promise<unknown> {
    return this.#fatal.promise;
  }

  get openFileCount(): number {
    return this.#disk.openFileCount;
  }

  readonly onFatal = (error: unknown): void => this.#fatal.resolve(error);

  /** Runs a step, and repeats it after an operational error. */
  async step<Result>(run: () => Result | Promise<Result>): Promise<Result> {
    for (let attempt = 1;; attempt++) {
      try {
        return await run();
      } catch (error) {
        if (!isOperational(error) || attempt === attemptCountMax) throw error;
      } finally {
        this.#options.onAttempt?.();
      }
      await this.clock.sleep(retryMs);
    }
  }

  kill(): void {
    this.#disk.freeze();
    this.clock.stop();
  }

  #modeOf(call: Call): FailureMode | undefined {
    return this.isExposed ? this.#options.onCall?.(call) : undefined;
  }

  #onDiskCall(call: Call): void {
    const mode = this.#modeOf(call);
    if (mode === "after its effect") {
      this.#lateError = new DiskError("io", `Cannot ${call.kind} ${call.path}: injected`);
    } else if (mode !== undefined) {
      this.#disk.faults.add({ code: mode === "with a full disk" ? "disk_full" : "io" });
    }
  }

  /** Wraps the disk or one of its files. */
  #withLateErrors<Target extends object>(target: Target): Target {
    return new Proxy(target, {
      get: (_, name) => {
        const member: unknown = Reflect.get(target, name);
        if (typeof member !== "function") return member;
        return (...given: unknown[]) => {
          this.#lateError = undefined;
          const result = member.apply(target, given);
          const error = this.#lateError;
          if (error === undefined) return name === "open" ? this.#withLateErrors(result) : result;
          if (result instanceof Promise) return result.then(() => Promise.reject(error));
          if (name === "open") result.close();
          throw error;
        };
      },
    });
  }

  #storeOf(objects: Stored["objects"]): ObjectStore {
    const serve = async <Result>(call: Call, run: () => Result): Promise<Result> => {
      const mode = this.#modeOf(call);
      await this.clock.sleep(latencyMs);
      if (mode === undefined) return run();
      if (mode === "after its effect") run();
      throw new ArchiveError("store_unavailable", `Cannot ${call.kind} ${call.path}: injected`);
    };
    return {
      put: (path, bytes) =>
        serve({ kind: "put", path }, () => void objects.set(path, new Uint8Array(bytes))),
      get: (path) => serve({ kind: "get", path }, () => objects.get(path)?.slice()),
      delete: (path) => serve({ kind: "delete", path }, () => void objects.delete(path)),
      list: (path, { after = "" } = {}) =>
        serve(
          { kind: "list objects", path },
          () =>
            [...objects].filter(([name]) => name.startsWith(path) && name > after)
              .map(([name, bytes]) => ({ name, sizeBytes: bytes.length }))
              .sort((left, right) => left.name < right.name ? -1 : 1),
        ),
    };
  }
}

/** Tells whether a failed call may cause this error. It must have a code, and must not claim that data is lost. */
export function isOperational(error: unknown): boolean {
  const losses = ["corruption", "object_damaged", "not_covered", "lost_entries", "key_missing"];
  return error instanceof CodedError && !losses.includes(error.code);
}
