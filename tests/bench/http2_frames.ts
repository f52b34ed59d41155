/**
 * The part of HTTP/2 (RFC 9113) that a load generator needs for unary gRPC calls.
 *
 * @module
 */

/** Frame types on the wire. */
export const frameTypes = {
  data: 0,
  headers: 1,
  reset: 3,
  settings: 4,
  ping: 6,
  windowUpdate: 8,
} as const;

/** Frame flags on the wire. */
export const frameFlags = { endStream: 1, acknowledge: 1, endHeaders: 4 } as const;

/** A frame. The payload of a received frame is valid only during the callback. */
export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly streamId: number;
  readonly payload: Uint8Array;
}

/** The size of a frame without its payload. */
export const frameHeaderSizeBytes = 9;

/** Writes a frame at an offset. @returns The offset after it. */
export function writeFrame(target: Uint8Array, offset: number, frame: Frame): number {
  const { type, flags, streamId, payload } = frame;
  const view = new DataView(target.buffer, target.byteOffset + offset, frameHeaderSizeBytes);
  view.setUint32(0, payload.length << 8 | type);
  view.setUint8(4, flags);
  view.setUint32(5, streamId);
  target.set(payload, offset + frameHeaderSizeBytes);
  return offset + frameHeaderSizeBytes + payload.length;
}

/** Calls `onFrame` for each complete frame. @returns The number of bytes consumed. */
export function readFrames(bytes: Uint8Array, onFrame: (frame: Frame) => void): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let offset = 0;
  while (offset + frameHeaderSizeBytes <= bytes.length) {
    const end = offset + frameHeaderSizeBytes + (view.getUint32(offset) >>> 8);
    if (end > bytes.length) break;
    onFrame({
      type: bytes[offset + 3],
      flags: bytes[offset + 4],
      streamId: view.getUint32(offset + 5),
      payload: bytes.subarray(offset + frameHeaderSizeBytes, end),
    });
    offset = end;
  }
  return offset;
}

/** Encodes headers as HPACK literals without indexing. Each text must be shorter than 127 bytes. */
export function headerBlock(headers: Readonly<Record<string, string>>): Uint8Array {
  const literal = (text: string): number[] => [text.length, ...new TextEncoder().encode(text)];
  return Uint8Array.from(
    Object.entries(headers).flatMap(([name, value]) => [0, ...literal(name), ...literal(value)]),
  );
}
