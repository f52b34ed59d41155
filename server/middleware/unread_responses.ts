/**
 * Counts streamed responses by connection, until the runtime has sent them.
 *
 * The runtime cannot close a single connection, and frees the buffers of an HTTP/2 stream only if its client reads or
 * leaves. So a connection that does not read is refused further large responses.
 *
 * @module
 */
import { RequestError } from "../wire/errors.ts";

/** The runtime's view of one request. */
export interface Delivery {
  readonly remoteAddr: { readonly hostname: string; readonly port?: number };
  /** Settles once a streamed response is sent or abandoned. Absent unless the request came from `Deno.serve`. */
  readonly completed?: Promise<void>;
}

/** The unread responses of one thread. */
export class UnreadResponses {
  readonly #sizeBytesMax: number;
  readonly #byConnection = new Map<string, number>();
  #sizeBytes = 0;

  constructor(sizeBytesMax: number) {
    this.#sizeBytesMax = sizeBytesMax;
  }

  /**
   * Counts a response. A connection may hold as much as is still free, and always one response.
   *
   * @throws {RequestError} `overloaded`, if it may be refused.
   */
  add(delivery: Delivery, sizeBytes: number, isRefusable: boolean): void {
    const name = nameOf(delivery);
    if (name === undefined) return;
    const heldBytes = this.#byConnection.get(name) ?? 0;
    if (isRefusable && heldBytes > Math.max(0, this.#sizeBytesMax - this.#sizeBytes)) {
      throw new RequestError(
        "overloaded",
        "This connection has too many unread responses; retry later",
      );
    }
    const { completed } = delivery;
    if (completed === undefined) return;
    this.#change(name, sizeBytes);
    const remove = (): void => this.#change(name, -sizeBytes);
    completed.then(remove, remove);
  }

  #change(name: string, addedBytes: number): void {
    this.#sizeBytes += addedBytes;
    const heldBytes = (this.#byConnection.get(name) ?? 0) + addedBytes;
    if (heldBytes === 0) this.#byConnection.delete(name);
    else this.#byConnection.set(name, heldBytes);
  }
}

function nameOf(delivery: Delivery): string | undefined {
  try {
    const { hostname, port } = delivery.remoteAddr;
    return `${hostname} ${port}`;
  } catch {
    // The client has left.
    return undefined;
  }
}
