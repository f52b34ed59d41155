/**
 * A way to a node on which connections break: before a request has arrived, before its answer, or in
 * the middle of the answer.
 *
 * @module
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** All faults. The last one resets the connection in place of the answer; the others close it. */
export const faults = ["answer lost", "request lost", "half an answer", "reset"] as const;

/** Listens in a node's place. */
export class BrokenWay {
  /** Faults of the next requests with a body or an effect, in turn. */
  faults: readonly (typeof faults[number] | "none")[] = ["none"];
  /** Number of these requests so far. */
  count = 0;
  readonly #server = createServer({ noDelay: true }, (inbound) => this.#serve(inbound));
  readonly #port: number;
  readonly #open = new Set<Socket>();

  private constructor(nodeUrl: string) {
    this.#port = Number(new URL(nodeUrl).port);
  }

  static async to(nodeUrl: string): Promise<BrokenWay> {
    const way = new BrokenWay(nodeUrl);
    await once(way.#server.listen(0, "127.0.0.1"), "listening");
    return way;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** A `fetch` with which a client learns of no leader, and so finds no way around this one. */
  readonly fetch: typeof fetch = (input, init) =>
    String(input).endsWith("/v1/shards/map")
      ? Promise.resolve(new Response(null, { status: 404 }))
      : fetch(input, init);

  async [Symbol.asyncDispose](): Promise<void> {
    const ending = [this.#server.close(), ...[...this.#open].map((socket) => socket.destroy())];
    await Promise.all(ending.map((one) => new Promise((resolve) => one.once("close", resolve))));
  }

  #serve(inbound: Socket): void {
    const outbound = connect({ host: "127.0.0.1", port: this.#port, noDelay: true });
    for (const [one, other] of [[inbound, outbound], [outbound, inbound]]) {
      this.#open.add(one);
      one.on("error", () => {}).on("close", () => {
        this.#open.delete(one);
        other.destroy();
      });
    }
    let fault: BrokenWay["faults"][number] = "none";
    inbound.on("data", (chunk: Uint8Array) => {
      if (/^(PUT|POST|DELETE) /.test(new TextDecoder().decode(chunk))) {
        fault = this.faults[this.count++ % this.faults.length];
      }
      if (fault === "request lost") inbound.destroy();
      else outbound.write(chunk);
    });
    outbound.on("data", (chunk: Uint8Array) => {
      if (!inbound.writable) return;
      if (fault === "none") inbound.write(chunk);
      else if (fault === "reset") inbound.resetAndDestroy();
      // All of the head, and not all of the body.
      else if (fault === "half an answer") inbound.end(chunk.subarray(0, -10));
      else inbound.destroy();
    });
  }
}
