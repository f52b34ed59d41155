/**
 * Builds common responses without a `Headers` object, and small ones without a buffer of their own.
 *
 * @module
 */
import { isDefaultType } from "./charset.ts";
import { hasInternals, type HeaderList, innerBody, innerResponse } from "./deno_internals.ts";

/** The global is an accessor, which each use would call. */
const RuntimeResponse: typeof Response = Response;
/** Small, because a response that its client does not read retains its whole pool. */
const poolSizeBytes = 16_384;
const pooledSizeBytesMax = 2_048;
/** Header values that `Headers` accepts unchanged. */
const normalValue = /^[!-~](?:[ -~]*[!-~])?$/;

let pool = new ArrayBuffer(poolSizeBytes);
let poolOffset = 0;
/** The last result of `okResponse`, and its headers. */
let latest: Response | undefined;
let latestHeaders: HeaderList = [];

/**
 * Returns a response with status 200 and a copy of the body.
 *
 * @param isForSocket True only if the response goes straight to `Deno.serve`. Its body may then share a buffer with
 * other responses, which `Response.arrayBuffer` would expose.
 */
export function okResponse(
  body: string | Uint8Array<ArrayBuffer>,
  contentType: string,
  isForSocket: boolean,
): Response {
  if (!hasInternals || !(isDefaultType(contentType) || normalValue.test(contentType))) {
    const response = new Response(body);
    response.headers.set("content-type", contentType);
    return response;
  }
  const inner = innerResponse(latest = new RuntimeResponse());
  inner.body = innerBody(typeof body === "string" ? body : copyOf(body, isForSocket));
  inner.headerList = latestHeaders = [["content-type", contentType]];
  return latest;
}

/**
 * Appends a header, possibly without validating it. Only for constants and values formatted from numbers, such as
 * versionstamps and dates: never for text from a client.
 */
export function appendGenerated(response: Response, name: string, value: string): void {
  if (response === latest) latestHeaders.push([name, value]);
  else response.headers.append(name, value);
}

function copyOf(bytes: Uint8Array, mayShare: boolean): Uint8Array<ArrayBuffer> {
  const { length } = bytes;
  if (!mayShare || length > pooledSizeBytesMax) return new Uint8Array(bytes);
  if (poolOffset + length > poolSizeBytes) {
    pool = new ArrayBuffer(poolSizeBytes);
    poolOffset = 0;
  }
  const copy = new Uint8Array(pool, poolOffset, length);
  copy.set(bytes);
  poolOffset += length;
  return copy;
}
