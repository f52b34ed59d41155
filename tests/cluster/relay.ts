/**
 * A way to one node's peer port that can be cut for each other node and in each direction.
 *
 * Who connects is read from the first bytes of the connection. A cut way is like one on which every
 * packet is lost: connections stay, nothing arrives, and what was sent meanwhile arrives once it is
 * mended.
 *
 * @module
 */
import { callerOfHello } from "./hello.ts";

/** Ways that are cut: `1>3` from the node at place 1 to that at place 3, `1>3 bulk` for one purpose. */
export type RelayCuts = Set<string>;

type Places = ReadonlyMap<number, number>;

const pollMs = 20;
const chunkSizeBytes = 65_536;

/** Listens in a node's place. */
export class Relay {
  /** Address of the relay. */
  readonly address: string;
  readonly #index: number;
  readonly #peerPort: number;
  readonly #cuts: RelayCuts;
  readonly #places: Places | undefined;
  readonly #listener: Deno.TcpListener;
  readonly #open = new Set<Deno.TcpConn>();
  /** Each ends a wait for a way to be mended. */
  readonly #naps = new Set<() => void>();
  #isClosed = false;
  /** Accepted connections. */
  acceptedCount = 0;

  /**
   * @param options.index The place of the node behind it.
   * @param options.places Places by the ids of members, where an id is not the place + 1.
   */
  constructor(
    options: { index: number; peerPort: number; cuts: RelayCuts; port?: number; places?: Places },
  ) {
    this.#places = options.places;
    this.#index = options.index;
    this.#peerPort = options.peerPort;
    this.#cuts = options.cuts;
    this.#listener = Deno.listen({ hostname: "127.0.0.1", port: options.port ?? 0 });
    this.address = `127.0.0.1:${this.#listener.addr.port}`;
    // It ends with the listener.
    this.#accept().catch(() => this.close());
  }

  /** Closes all connections. No timer stays behind. */
  close(): void {
    this.#isClosed = true;
    this.#listener.close();
    for (const wake of [...this.#naps]) wake();
    for (const connection of this.#open) closed(connection);
  }

  async #accept(): Promise<void> {
    for await (const connection of this.#listener) {
      this.acceptedCount++;
      this.#serve(connection).catch(() => closed(connection));
    }
  }

  async #serve(inbound: Deno.TcpConn): Promise<void> {
    this.#open.add(inbound);
    let outbound: Deno.TcpConn | undefined;
    try {
      const first = new Uint8Array(chunkSizeBytes);
      const sizeBytes = await inbound.read(first);
      if (sizeBytes === null) return;
      const hello = first.subarray(0, sizeBytes);
      const caller = callerOfHello(hello);
      // A node that is down refuses connections: so does its relay.
      outbound = await Deno.connect({ hostname: "127.0.0.1", port: this.#peerPort });
      this.#open.add(outbound);
      inbound.setNoDelay(true);
      outbound.setNoDelay(true);
      const { purpose = "ask" } = caller ?? {};
      const source = () => caller ? this.#places?.get(caller.source + 1) ?? caller.source : "";
      const waysOf = (way: string) => [way, `${way} ${purpose}`];
      const there = () => waysOf(`${source()}>${this.#index}`);
      const back = () => waysOf(`${this.#index}>${source()}`);
      await this.#passes(there);
      await writeAll(outbound, hello);
      await Promise.race([
        this.#pump(inbound, outbound, there),
        this.#pump(outbound, inbound, back),
      ]);
    } catch {
      // Either end is gone.
    } finally {
      for (const connection of [inbound, outbound]) {
        if (connection === undefined) continue;
        this.#open.delete(connection);
        closed(connection);
      }
    }
  }

  async #pump(source: Deno.TcpConn, target: Deno.TcpConn, ways: () => string[]): Promise<void> {
    const chunk = new Uint8Array(chunkSizeBytes);
    for (;;) {
      const sizeBytes = await source.read(chunk);
      await this.#passes(ways);
      if (sizeBytes === null) return;
      await writeAll(target, chunk.subarray(0, sizeBytes));
    }
  }

  /** Resolves once none of its names is cut. */
  async #passes(ways: () => readonly string[]): Promise<void> {
    while (ways().some((way) => this.#cuts.has(way)) && !this.#isClosed) {
      await this.#nap();
    }
  }

  #nap(): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => wake(), pollMs);
      const wake = () => {
        clearTimeout(timer);
        this.#naps.delete(wake);
        resolve();
      };
      this.#naps.add(wake);
    });
  }
}

async function writeAll(connection: Deno.TcpConn, bytes: Uint8Array): Promise<void> {
  let written = 0;
  while (written < bytes.length) written += await connection.write(bytes.subarray(written));
}

function closed(connection: Deno.TcpConn): void {
  try {
    connection.close();
  } catch (error) {
    if (!(error instanceof Deno.errors.BadResource)) throw error;
  }
}
