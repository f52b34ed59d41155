/**
 * One seed of the HTTP/2 model. It draws the server's limits, the sizes, and a subset of the actions with their weights.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { ErrorCode, FrameType } from "../../../server/transport/etcd_http2/frames.ts";
import { type Random, SeededRandom } from "../../../storage/env/mod.ts";
import { zeros } from "../../server/transport/etcd_http2/peer.ts";
import { partSizeBytesMax } from "./body.ts";
import { type ClientStream, frameSizeBytesMax, windowBytesDefault } from "./client.ts";
import { cancelCode, type Handler } from "./handler.ts";
import { Session } from "./session.ts";

type Actions = Record<string, () => unknown>;

const stepCount = 250;
const sizesBytes = [1, 100, 2_048, frameSizeBytesMax, windowBytesDefault, partSizeBytesMax - 1];

/** Runs a seed. Rejects if the server breaks a rule of `client.ts` or `session.ts`. */
export async function runRandomSession(seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const memoryBytes = pick(random, [Infinity, Infinity, Infinity, 2e6, 2e5]);
  const session = new Session({ streamCountMax: pick(random, [2, 3, 8, 100]), memoryBytes });
  const { client, peer } = session;
  // No action uses this stream. It keeps a draining connection open for the final checks.
  const probe = client.open();
  await session.quiesce();
  const actor = new Actor(session, random);
  const weighted = (actions: Actions, weights: readonly number[]): (() => unknown)[] =>
    Object.values(actions).flatMap((action) => Array(pick(random, weights)).fill(action));
  const actions = [
    ...weighted(actor.basicActions(), [2, 4, 12]),
    ...weighted({ ...actor.clientActions(), ...actor.serverActions() }, [0, 0, 1, 1, 4]),
  ];
  const shutdownStep = random.below(4 * stepCount);
  for (let step = 0; step < stepCount && !session.isShed; step++) {
    if (step === shutdownStep) peer.connection.shutdown();
    await pick(random, actions)();
    ok(peer.budget.heldBytes <= memoryBytes / 2, "The buffers exceed their budget");
  }
  await session.quiesce();
  for (const stream of actor.uploads.slice(0, 4)) await session.checkRefill(stream, stream);
  await session.checkRefill(client.connection, probe);
  await session.finish();
}

/** Acts for the client, the network and the handlers. */
class Actor {
  readonly #session: Session;
  readonly #random: Random;
  readonly #sizesBytes: readonly number[];
  readonly #streams: ClientStream[] = [];
  readonly #handlers: Handler[] = [];

  constructor(session: Session, random: Random) {
    this.#session = session;
    this.#random = random;
    this.#sizesBytes = [1, 2, 3].map(() => pick(random, sizesBytes));
    session.onRequest = (handler) => {
      this.#handlers.push(handler);
      if (random.below(3) === 0) handler.readEagerly();
      if (random.below(3) === 0) handler.write(this.#size());
      if (random.below(8) === 0) handler.end({ hasTrailers: false });
    };
  }

  /** The streams on which the client believes that it may send. */
  get uploads(): ClientStream[] {
    return this.#streams.filter(({ isClosed, hasEndedRequest }) => !isClosed && !hasEndedRequest);
  }

  /** Returns the actions that every seed has. */
  basicActions(): Actions {
    const [session, random] = [this.#session, this.#random];
    return {
      open: () => {
        const splitAt = random.below(4) === 0 ? random.below(120) : undefined;
        this.#streams.push(session.client.open({ isLast: random.below(4) === 0, splitAt }));
      },
      upload: () => this.#withOne(this.uploads, (stream) => this.#upload(stream)),
      write: () => this.#withHandler((handler) => handler.write(this.#size())),
      deliverToServer: () => session.deliverToServer(pick(random, [0, 0, 5, this.#size()])),
      deliverToClient: () => session.deliverToClient(pick(random, [1, 3, Infinity])),
      runEventLoop: () => session.peer.send(),
    };
  }

  clientActions(): Actions {
    const [session, random, { client }] = [this.#session, this.#random, this.#session];
    const withUpload = (onItem: (stream: ClientStream) => void) => () =>
      this.#withOne(this.uploads, onItem);
    const withAny = (onItem: (stream: ClientStream) => void) => () =>
      this.#withOne(this.#streams, onItem);
    const openInvalid = (headers: Record<string, string>) => (): void => {
      const stream = client.open({ headers });
      stream.provokedCodes.push(ErrorCode.protocol);
      client.data(stream, 2 + this.#size(), { isLast: true });
      this.#streams.push(stream);
    };
    return {
      uploadPadded: withUpload((stream) => this.#upload(stream, 1 + random.below(256))),
      sendOnlyPadding: withUpload((stream) => client.data(stream, 0, { paddingBytes: 256 })),
      endWithData: withUpload((stream) => client.data(stream, this.#size(), { isLast: true })),
      endWithTrailers: withUpload((stream) => client.trailers(stream)),
      uploadInAnyState: withAny((stream) => this.#upload(stream, random.below(3))),
      cancel: withAny((stream) => client.cancel(stream)),
      grantStream: withAny((stream) => client.grant(stream, 1 + this.#size())),
      prioritize: withAny(({ id }) => client.send(zeros(FrameType.priority, id, 5))),
      grantConnection: () => client.grant(client.connection, 1 + 4 * this.#size()),
      changeSettings: () => client.setInitialWindow(this.#size()),
      openMalformed: openInvalid({ connection: "close" }),
      exceedContentLength: openInvalid({ "content-length": "1" }),
      missContentLength: openInvalid({ "content-length": "99999" }),
      ping: () => client.ping(random.bytes(8)),
      sendUnknownFrame: () => client.send(zeros(0x20, 0, random.below(100))),
      stopReading: () => session.stallSocket(),
      resumeReading: () => session.resumeSocket(),
    };
  }

  serverActions(): Actions {
    const [session, random] = [this.#session, this.#random];
    return {
      read: () => this.#withHandler((handler) => handler.read()),
      end: () => this.#withHandler((one) => one.end({ hasTrailers: random.below(2) === 0 })),
      reset: () => this.#withHandler(({ stream }) => stream.reset(cancelCode)),
      quiesce: () => session.quiesce(),
      // No time limit applies while streams are open and no output waits.
      stayIdle: async () => {
        await session.quiesce();
        if (this.#handlers.some(({ isBlocked, stream }) => isBlocked && !stream.isClosed)) return;
        session.peer.connection.tick(3_600_000);
      },
    };
  }

  #upload(stream: ClientStream, paddingBytes = 0): void {
    for (let leftBytes = this.#size(), sentBytes = 1; leftBytes > 0 && sentBytes > 0;) {
      leftBytes -= sentBytes = this.#session.client.data(stream, leftBytes, { paddingBytes });
    }
  }

  /** Returns one of the seed's sizes, a neighbor of it, or anything below it. */
  #size(): number {
    const random = this.#random;
    const sizeBytes = pick(random, this.#sizesBytes);
    return random.below(2) === 0 ? random.below(sizeBytes) : sizeBytes - 1 + random.below(3);
  }

  #withHandler(onItem: (handler: Handler) => void): void {
    this.#withOne(this.#handlers.filter(({ isCounted }) => isCounted), onItem);
  }

  #withOne<Item>(items: readonly Item[], onItem: (item: Item) => void): void {
    if (items.length > 0) onItem(pick(this.#random, items));
  }
}

function pick<Value>(random: Random, values: readonly Value[]): Value {
  return values[random.below(values.length)];
}
