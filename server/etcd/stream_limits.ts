/**
 * Admits streams within the memory limit, their tenant's share and their token's rate.
 *
 * Keep-alives have a pool and a rate of their own, because a refusal can cost a client its leases: no number of watches
 * or requests causes one. Health probes have a pool too, because they need no token.
 *
 * @module
 */
import { Rates } from "../access/rates.ts";
import { Shares } from "../middleware/shares.ts";
import { pause } from "../node/mod.ts";
import type { RequestServer } from "../pipeline/serve.ts";
import { RequestError } from "../wire/errors.ts";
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

/** The parts of the memory limit for the open streams of each pool, for their backlog, and for deleted keys. */
const memoryRatios = {
  watches: 1 / 8,
  "keep-alives": 1 / 12,
  probes: 1 / 64,
  backlog: 1 / 64,
  deletedKeys: 1 / 20,
} as const;
const backlogBytesMax = 268_435_456;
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
    Record<Pool, { readonly counts: Shares; readonly budget: StreamBudget }>
  >;
  readonly #keepAliveRates: Rates;
  readonly #connectionIds = new WeakMap<object, string>();

  constructor(server: RequestServer) {
    const { clock, closing, config: { memoryLimitBytes, watchCountMax } } = server.context;
    const isShared = (): boolean => server.authenticator.isShared;
    const pool = (name: Pool, counts = new Shares(watchCountMax, isShared)) => (
      { counts, budget: new StreamBudget(memoryRatios[name] * memoryLimitBytes, isShared) }
    );
    const backlogBytes = Math.min(backlogBytesMax, memoryRatios.backlog * memoryLimitBytes);
    this.deletedKeys = new DeletedKeys(memoryRatios.deletedKeys * memoryLimitBytes);
    this.#server = server;
    this.#memory = {
      backlog: new StreamBudget(backlogBytes, isShared),
      permits: new EncodingPermits(memoryLimitBytes, { clock, signal: closing }),
    };
    this.#pools = {
      watches: pool("watches", server.watches),
      "keep-alives": pool("keep-alives"),
      probes: pool("probes"),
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
