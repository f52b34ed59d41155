/**
 * Requests over HTTP/2 whose bodies never end.
 *
 * @module
 */
import { type ClientHttp2Session, connect } from "node:http2";

const streamCountMax = 180;

/** Holds its requests open until it is disposed. */
export class UnfinishedBodies {
  /** Of the requests that were answered. */
  readonly statuses: number[] = [];
  readonly #sessions: ClientHttp2Session[] = [];

  constructor(url: string, { count, authorization }: { count: number; authorization: string }) {
    const headers = { authorization, "content-length": "10", "ankylo-timeout": "10m" };
    for (let at = 0; at < count; at++) {
      if (at % streamCountMax === 0) this.#sessions.unshift(connect(url).on("error", () => {}));
      const head = { ":method": "PUT", ":path": `/v1/kv/slow${at}`, ...headers };
      this.#sessions[0].request(head, { endStream: false })
        .on("response", (answer) => this.statuses.push(Number(answer[":status"])))
        .on("error", () => {})
        .resume()
        .write("x");
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(
      this.#sessions.map((session) =>
        session.destroyed || new Promise((resolve) => session.once("close", resolve).destroy())
      ),
    );
  }
}
