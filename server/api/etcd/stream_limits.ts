/**
 * Admits streams within the memory limit, their tenant's share and their token's rate.
 *
 * Keep-alives have a pool and a rate of their own, because a refusal can cost a client its leases: no number of watches
 * or requests causes one. Health probes have a pool too, because they need no token.
 *
 * @module
 */
import { type MemoryPool, Slots } from "../../../storage/env/mod.ts";
import { Rates } from "../../requests/access/rates.ts";
import { pause } from "../../node/mod.ts";
import type { RequestServer } from "../../requests/pipeline/request_server.ts";
import { RequestError } from "../../formats/errors.ts";
import type { Call } from "./call.ts";
import { DeletedKeys } from "./deleted_keys.ts";
import {
  type CountedStream,
  EncodingPermits,
  StreamAccount,
  StreamBudget,
  type StreamMemory,
} from "./stream_memory.ts";

type Pool = "watches" | "keep-alives" | "probes";

/** The resident memory of a quiet stream, which is twice its objects. */
const streamSizeBytes = 40_960;
/** Some clients open a stream for each renewal, so the rate applies only to a tenant with more open ones. */
const unratedKeepAliveCount = 16;
const rateWaitMsMin = 10;

/** The limits of one node. */
export class StreamLimits {
  readonly deletedKeys: DeletedKeys;
  readonly #server: RequestServer;
  readonly #memory: StreamMemory;
  readonly #pools: Readonly<
    Record<Pool, { readonly counts: Slots; readonly budget: StreamBudget }>
  >;
  readonly #keepAliveRates: Rates;
  readonly #connectionIds = new WeakMap<object, string>();

  constructor(server: RequestServer) {
    const { clock, closing, config: { watchCountMax } } = server.context;
    const { memory, admission } = server;
    const isShared = (): boolean => server.authenticator.isShared;
    const pool = (bytes: MemoryPool, counts = new Slots(watchCountMax, isShared)) => (
      { counts, budget: new StreamBudget(bytes) }
    );
    this.deletedKeys = new DeletedKeys(memory.etcd_deleted_keys);
    this.#server = server;
    this.#memory = {
      backlog: new StreamBudget(memory.etcd_backlog),
      permits: new EncodingPermits(admission.memory, { clock, signal: closing }),
    };
    this.#pools = {
      watches: pool(memory.etcd_watches, server.watches),
      "keep-alives": pool(memory.etcd_keep_alives),
      probes: pool(memory.etcd_probes),
    };
    this.#keepAliveRates = new Rates(clock);
  }

  /** Counts a stream until it ends. One of the pool `watches` also counts as its first watch. @throws {RequestError} */
  admit({ exchange }: Call, stream: CountedStream, name: Pool): StreamAccount {
    const { caller: { tenant, made }, connection: socket = exchange } = exchange;
    const { counts, budget } = this.#pools[name];
    if (!counts.hasRoom(tenant)) {
      throw new RequestError("overloaded", `Cannot open a stream: too many ${name} are open`);
    }
    if (
      name === "keep-alives" && made !== undefined && counts.usedBy(tenant) >= unratedKeepAliveCount
    ) {
      this.#keepAliveRates.take(made);
    }
    const connection = this.#connectionIds.get(socket) ?? this.#server.nextRequestId();
    this.#connectionIds.set(socket, connection);
    const release = budget.reserve({ tenant, connection }, streamSizeBytes);
    if (release === undefined) {
      throw new RequestError(
        "overloaded",
        `Cannot open a stream: the node's memory limit allows no more ${name}`,
      );
    }
    counts.take(tenant);
    stream.ended.addEventListener("abort", () => {
      counts.give(tenant);
      release();
    });
    return new StreamAccount(this.#memory, stream, {
      tenant,
      connection,
      buffers: exchange.connection?.memory,
    });
  }

  /**
   * Tells whether a stream must wait for the watches of others to end before it adds one. If it has at least half of
   * its tenant's watches itself, waiting would not help.
   */
  isCrowdedOut({ exchange: { caller: { tenant } } }: Call, ownCount: number): boolean {
    const { watches } = this.#server;
    return ownCount > 0 && !watches.hasRoom(tenant) && 2 * ownCount < watches.usedBy(tenant);
  }

  /** Counts an operation of a stream against its token's rate. It waits, because clients take a refusal for final. */
  async pace(
    { exchange: { caller, resources, context } }: Call,
    ended: AbortSignal,
  ): Promise<void> {
    while (resources.hasRate && caller.made !== undefined && !ended.aborted) {
      try {
        return this.#server.rates.take(caller.made);
      } catch (error) {
        if (!(error instanceof RequestError)) throw error;
        const waitMs = Math.max(rateWaitMsMin, 1_000 / Number(error.details?.limit));
        await pause(waitMs, { clock: context.clock, signal: ended });
      }
    }
  }
}
