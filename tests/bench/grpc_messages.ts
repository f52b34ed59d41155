/**
 * Encodes gRPC requests for the loads on etcd's API.
 *
 * @module
 */

/** Returns a PutRequest: key is field 1, value is field 2, both bytes. */
export function putRequest(key: string, value: string): Uint8Array {
  const encoder = new TextEncoder();
  const fields = [key, value].map((text, index) => {
    const bytes = encoder.encode(text);
    return [(index + 1) << 3 | 2, ...varint(bytes.length), ...bytes];
  });
  return Uint8Array.from(fields.flat());
}

/** Puts the five bytes of gRPC before a message: not compressed, and its length. */
export function grpcFrame(message: Uint8Array): Uint8Array {
  const frame = new Uint8Array(5 + message.length);
  new DataView(frame.buffer).setUint32(1, message.length);
  frame.set(message, 5);
  return frame;
}

/** Encodes a Protocol Buffers varint. */
export function varint(value: number): number[] {
  const bytes: number[] = [];
  let rest = value;
  for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push(rest % 128 + 128);
  return [...bytes, rest];
}
