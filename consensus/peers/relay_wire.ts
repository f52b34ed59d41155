/**
 * Packets of relayed connections (`relay.ts`). Each is the only item of its frame.
 *
 * ```
 * packet  u8 type | u64 id | u8 count | varint node ids | payload
 * ```
 *
 * | Type     | `id`        | Payload                              |
 * | -------- | ----------- | ------------------------------------ |
 * | `open`   | the attempt | u8 protocol version                  |
 * | `accept` | the attempt | u8 protocol version, u64 the session |
 * | `data`   | the session | a frame of the channel               |
 * | `ping`   | the session | any padding, which `pong` returns    |
 * | others   | the session | none                                 |
 *
 * @module
 */
import { ByteReader, ByteWriter, MalformedBytesError } from "../../storage/env/mod.ts";
import type { NodeId } from "../raft/types.ts";
import { itemKinds } from "./frames.ts";
import { protocolVersionMin } from "./protocol.ts";

// On the wire since version 15: never renumber.
export const packetTypes = {
  open: 1,
  accept: 2,
  data: 3,
  ping: 4,
  pong: 5,
  close: 6,
  bulkLost: 7,
} as const;

/** Nodes of a route, including both ends. */
export const routeLengthMax = 8;

/** A packet between the two ends of a relayed connection. */
export interface RelayPacket {
  readonly type: number;
  readonly id: number;
  /** From the sender to the receiver. An `open` collects its relays on the way. */
  readonly route: readonly NodeId[];
  readonly payload?: Uint8Array;
}

/** Returns whether a frame holds a packet. */
export function isPacket(frame: Uint8Array): boolean {
  return frame[1] === itemKinds.relay;
}

/** Returns the frame of a packet. */
export function encodePacket({ type, id, route, payload }: RelayPacket): Uint8Array {
  const out = new ByteWriter(64 + (payload?.length ?? 0));
  out.u8(protocolVersionMin);
  out.u8(itemKinds.relay);
  const lengthAt = out.reserve(4);
  out.u8(type);
  out.u64(id);
  out.u8(route.length);
  for (const nodeId of route) out.varint(nodeId);
  if (payload !== undefined) out.bytes(payload);
  out.u32At(lengthAt, out.length - lengthAt - 4);
  return out.view();
}

/** Decodes a packet. Its payload is a view of the frame. @throws {MalformedBytesError} */
export function decodePacket(frame: Uint8Array): Required<RelayPacket> {
  const outer = new ByteReader(frame.subarray(2));
  const reader = new ByteReader(outer.bytes(outer.u32()));
  outer.expectEnd();
  const type = reader.u8();
  const id = reader.u64();
  const route = Array.from({ length: reader.u8() }, () => reader.varint());
  if (route.length < 2 || route.length > routeLengthMax || new Set(route).size < route.length) {
    throw new MalformedBytesError(`Invalid relay route: ${route.join(", ")}`);
  }
  return { type, id, route, payload: reader.bytes(reader.remaining) };
}
