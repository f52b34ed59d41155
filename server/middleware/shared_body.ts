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

/** The response whose bytes an answer shares. */
export const originals: WeakMap<Response, Response> = new WeakMap();

/** A text for many answers with status 200. */
export class SharedBody {
  readonly #contentType: string;
  readonly #plain: Response;
  readonly #gzip: Response | undefined;

  constructor(contentType: string, text: string) {
    const bytes = new TextEncoder().encode(text);
    this.#contentType = contentType;
    this.#plain = new Response(bytes);
    if (bytes.length <= plainSizeBytesMax) return;
    this.#gzip = new Response(new GzipPieces().next(bytes, true));
  }

  /** Returns another answer. It may be given more headers. */
  answer(
    { isHead, takesGzip }: { readonly isHead: boolean; readonly takesGzip: boolean },
  ): Response {
    const gzip = takesGzip && !isHead ? this.#gzip : undefined;
    const response = isHead ? new Response(null) : (gzip ?? this.#plain).clone();
    if (!isHead) originals.set(response, gzip ?? this.#plain);
    // Only now: the runtime's clone may lose a content type.
    response.headers.append("content-type", this.#contentType);
    if (gzip === undefined) return response;
    response.headers.append("content-encoding", "gzip");
    response.headers.append("vary", "accept-encoding");
    return response;
  }
}
