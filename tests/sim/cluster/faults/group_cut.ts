/**
 * Cuts the Raft traffic of one group. Its nodes stay connected, and all other groups keep their leaders.
 *
 * @module
 */
import { type FrameItem, itemKinds, readFrame } from "../../../../consensus/peers/frames.ts";
import {
  decodePacket,
  encodePacket,
  isPacket,
  packetTypes,
} from "../../../../consensus/peers/relay_wire.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";
import type { SimNetwork } from "../sim_network.ts";

/** No node has this group, so each refuses its heartbeats. */
const unknownGroupId = 1_000_000;

/** Drops the messages of a group until the result is disposed. With several voters, it then loses its leader. */
export function cutGroup(network: SimNetwork, groupId: number): Disposable {
  network.tap = (frame) => {
    const rest = withoutGroup(frame, groupId);
    return rest === undefined ? [] : [{ frame: rest, lateMs: 0 }];
  };
  return { [Symbol.dispose]: () => network.tap = undefined };
}

/** Returns undefined if nothing is left of the frame. */
function withoutGroup(frame: Uint8Array, groupId: number): Uint8Array | undefined {
  if (isPacket(frame)) {
    const packet = decodePacket(frame);
    if (packet.type !== packetTypes.data) return frame;
    const payload = withoutGroup(packet.payload, groupId);
    return payload && encodePacket({ ...packet, payload });
  }
  const out = new ByteWriter(frame.length + 16);
  readFrame(frame, (item) => {
    const body = bodyWithoutGroup(item, groupId);
    if (body === undefined) return;
    if (out.length === 0) out.u8(item.version);
    out.u8(item.kind);
    out.u32(body.length);
    out.bytes(body);
  });
  return out.length === 0 ? undefined : out.view();
}

function bodyWithoutGroup({ kind, body }: FrameItem, groupId: number): Uint8Array | undefined {
  const reader = new ByteReader(body);
  if (kind === itemKinds.raft) return reader.varint() === groupId ? undefined : body;
  if (kind !== itemKinds.call) return body;
  const [_incarnation, _number, name] = [reader.u64(), reader.varint(), reader.latin1Prefixed()];
  if (name !== "quiet_heartbeats") return body;
  const _leftMs = reader.varint();
  // The response has one place for each heartbeat, so none can be left out.
  const out = new ByteWriter(body.length + 8);
  out.bytes(body.subarray(0, body.length - reader.remaining));
  while (reader.remaining > 0) {
    const id = reader.varint();
    out.varint(id === groupId ? unknownGroupId : id);
    out.varint(reader.varint());
    out.u64(reader.u64());
    out.varint(reader.varint());
  }
  return out.view();
}
