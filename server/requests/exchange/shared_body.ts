/**
 * Bodies that are in memory once, however many answers have them.
 *
 * Over HTTP/2 the host keeps 200 unread answers for each connection, and gives no sign of them: it takes a body at
 * once, and a stream up to 400 KiB. So they cannot be counted. But the clones of a `Response` share its bytes, also in
 * the host, where each `new Response` is a copy. Whatever is large and needs no token is answered this way.
 *
 * @module
 */
import { GzipPieces, plainSizeBytesMax } from "./compression.ts";

/** One encoding of a {@linkcode SharedBody}. */
export interface Original {
  /** That of the body, with the encoding. */
  readonly name: string;
  /** Must not be changed or transferred. */
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** Is only cloned. */
  readonly response: Response;
}

/** The original whose bytes an answer shares. */
export const originals: WeakMap<Response, Original> = new WeakMap();

/** A text for many answers with status 200. */
export class SharedBody {
  readonly #contentType: string;
  readonly #plain: Original;
  readonly #gzip: Original | undefined;

  /** @param name One of a fixed few: each front keeps the newest body of every name. */
  constructor(name: string, { contentType, text }: { contentType: string; text: string }) {
    const bytes = new TextEncoder().encode(text);
    this.#contentType = contentType;
    this.#plain = originalOf(`plain ${name}`, bytes);
    if (bytes.length <= plainSizeBytesMax) return;
    this.#gzip = originalOf(`gzip ${name}`, new GzipPieces().next(bytes, true));
  }

  /** Returns another answer. It may be given more headers. */
  answer(
    { isHead, takesGzip }: { readonly isHead: boolean; readonly takesGzip: boolean },
  ): Response {
    const gzip = takesGzip && !isHead ? this.#gzip : undefined;
    const original = gzip ?? this.#plain;
    const response = isHead ? new Response(null) : original.response.clone();
    if (!isHead) originals.set(response, original);
    // Only now: the runtime's clone may lose a content type.
    response.headers.append("content-type", this.#contentType);
    if (gzip === undefined) return response;
    response.headers.append("content-encoding", "gzip");
    response.headers.append("vary", "accept-encoding");
    return response;
  }
}

function originalOf(name: string, bytes: Uint8Array<ArrayBuffer>): Original {
  return { name, bytes, response: new Response(bytes) };
}
