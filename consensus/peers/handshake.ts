/**
 * Messages of the handshake by which two nodes prove their identity on a new connection.
 *
 * ```
 * dialer → listener   hello:     magic "ANKYLOPR" | u8 purpose | u8 oldest | u8 newest version
 *                                | varint node id | varint length, cluster id | 32 bytes nonce
 * listener → dialer   challenge: u8 version | varint node id | varint length, cluster id
 *                                | 32 bytes nonce
 * dialer → listener   proof:     32 bytes
 * listener → dialer   welcome:   u8 1 | 32 bytes proof
 * ```
 *
 * Instead of a challenge or a welcome the listener may send a refusal: `u8 0 | text`.
 *
 * A proof is an HMAC-SHA256 with the cluster secret over the side that proves itself, the hello and
 * the challenge. Without a secret the key is empty, and the peer port must be on loopback.
 *
 * With a proof in hand, an attacker can try any number of secrets without asking anybody. So the dialer
 * proves itself first: a stranger who only dials sees no proof.
 *
 *  - Replay: both nonces are new, and both proofs are over both.
 *  - Roles: the proof of a dialer is none of a listener, so nobody's own proof answers him.
 *  - Versions: the proofs fail if somebody changes the versions of a hello, or the choice, on the way.
 *
 * Somebody between two nodes can pass a handshake on and then speak for either of them, as later
 * frames are neither encrypted nor authenticated. Against him it takes certificates.
 *
 * @module
 */
import { ByteReader, ByteWriter, MalformedBytesError } from "../../storage/env/mod.ts";
import type { TransportIdentity } from "./transport.ts";
import { protocolVersionMax, protocolVersionMin } from "./protocol.ts";

/** Matches the refusal of every release that has no protocol in common with its peer. It has no code. */
export const versionRefusal = /versions \d+ to \d+/;
/** The remedy for such a refusal. */
export const versionAdvice =
  "upgrade one release at a time and finalize each upgrade, or stop all nodes first";

/** Purpose of a connection. On the wire since version 1: never renumber. */
export type Purpose = "control" | "bulk" | "ask";

/** First message of the dialer. */
export interface Hello extends TransportIdentity {
  readonly purpose: Purpose;
  readonly versionMin: number;
  readonly versionMax: number;
  readonly nonce: Uint8Array;
}

/** Answer of the listener. It proves nothing yet. */
export interface Challenge extends TransportIdentity {
  readonly version: number;
  readonly nonce: Uint8Array;
}

/** Size of a nonce, and of a proof. */
export const nonceSizeBytes = 32;

const magic = "ANKYLOPR";
const purposes: readonly Purpose[] = ["control", "bulk", "ask"];
const clusterIdSizeMax = 64;
const refusalSizeMax = 1_024;
// On the wire since version 1: a challenge begins with its version, from 1.
const refused = 0;
const welcomed = 1;

export function encodeHello(hello: Hello): Uint8Array {
  const out = new ByteWriter(128);
  out.latin1(magic);
  out.u8(purposes.indexOf(hello.purpose));
  out.u8(hello.versionMin);
  out.u8(hello.versionMax);
  out.varint(hello.nodeId);
  out.latin1Prefixed(hello.clusterId);
  out.bytes(hello.nonce);
  return out.copy();
}

/** Decodes a hello. @throws {MalformedBytesError} */
export function decodeHello(bytes: Uint8Array): Hello {
  const reader = new ByteReader(bytes);
  if (reader.latin1(magic.length) !== magic) throw new MalformedBytesError("Not a peer");
  const purpose = purposes[reader.u8()];
  if (purpose === undefined) throw new MalformedBytesError("Invalid handshake: unknown purpose");
  const versionMin = reader.u8();
  const versionMax = reader.u8();
  const nodeId = reader.varint();
  const clusterId = readClusterId(reader);
  const nonce = reader.bytes(nonceSizeBytes).slice();
  reader.expectEnd();
  return { purpose, versionMin, versionMax, nodeId, clusterId, nonce };
}

/** Thrown if the other side refuses a connection, with its reason. */
export class HandshakeRefusedError extends Error {
  override readonly name = "HandshakeRefusedError";
  /** Set if the reason may pass soon: the node may have joined, and not all members know it yet. */
  readonly isPassing: boolean;

  constructor(message: string, options: { readonly isPassing?: boolean } = {}) {
    super(message);
    this.isPassing = options.isPassing === true;
  }
}

/** Encodes a refusal, which takes the place of a challenge or a welcome. */
export function encodeRefusal(why: string): Uint8Array {
  const out = new ByteWriter(128);
  out.u8(refused);
  out.latin1(why.slice(0, refusalSizeMax));
  return out.copy();
}

/** Encodes the welcome that ends a handshake, with the proof of the listener. */
export function encodeWelcome(proof: Uint8Array): Uint8Array {
  const out = new ByteWriter(64);
  out.u8(welcomed);
  out.bytes(proof);
  return out.copy();
}

/**
 * Decodes a welcome.
 *
 * @returns The proof of the listener.
 * @throws {HandshakeRefusedError} {MalformedBytesError}
 */
export function decodeWelcome(bytes: Uint8Array): Uint8Array {
  throwRefusal(bytes);
  const reader = new ByteReader(bytes);
  if (reader.u8() !== welcomed) throw new MalformedBytesError("Invalid handshake response");
  const proof = reader.bytes(nonceSizeBytes).slice();
  reader.expectEnd();
  return proof;
}

export function encodeChallenge(challenge: Challenge): Uint8Array {
  const out = new ByteWriter(128);
  out.u8(challenge.version);
  out.varint(challenge.nodeId);
  out.latin1Prefixed(challenge.clusterId);
  out.bytes(challenge.nonce);
  return out.copy();
}

/** Decodes a challenge. @throws {HandshakeRefusedError} @throws {MalformedBytesError} */
export function decodeChallenge(bytes: Uint8Array): Challenge {
  throwRefusal(bytes);
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  const nodeId = reader.varint();
  const clusterId = readClusterId(reader);
  const nonce = reader.bytes(nonceSizeBytes).slice();
  reader.expectEnd();
  return { version, nodeId, clusterId, nonce };
}

/** Returns the newest version that both sides speak; undefined if there is none. */
export function commonVersion(
  hello: Pick<Hello, "versionMin" | "versionMax">,
  own: { readonly min: number; readonly max: number } = {
    min: protocolVersionMin,
    max: protocolVersionMax,
  },
): number | undefined {
  const version = Math.min(hello.versionMax, own.max);
  return version < Math.max(hello.versionMin, own.min) ? undefined : version;
}

/**
 * Returns the bytes over which a proof is made: the side that proves itself, and all that both have
 * said.
 */
export function provenBytes(
  who: "dialer" | "listener",
  hello: Hello,
  challenge: Challenge,
): Uint8Array {
  const out = new ByteWriter(256);
  out.latin1Prefixed(who);
  out.bytesPrefixed(encodeHello(hello));
  out.bytesPrefixed(encodeChallenge(challenge));
  return out.copy();
}

/** Tells whether two nodes may talk: members of one cluster, or a node that only asks. */
export function isSameCluster(hello: Hello, own: TransportIdentity): boolean {
  if (hello.purpose === "ask") return true;
  return hello.nodeId > 0 && own.nodeId > 0 && hello.clusterId === own.clusterId;
}

function throwRefusal(bytes: Uint8Array): void {
  if (bytes.length === 0 || bytes[0] !== refused) return;
  const reader = new ByteReader(bytes, 1);
  const why = reader.latin1(Math.min(reader.remaining, refusalSizeMax));
  // Releases before 0.7.0 give no advice.
  const lacksAdvice = versionRefusal.test(why) && !why.includes(versionAdvice);
  const advice = lacksAdvice ? `; ${versionAdvice}` : "";
  throw new HandshakeRefusedError(`the peer refused: ${why}${advice}`);
}

function readClusterId(reader: ByteReader): string {
  const sizeBytes = reader.varint();
  if (sizeBytes > clusterIdSizeMax) throw new MalformedBytesError("Not a cluster id");
  return reader.latin1(sizeBytes);
}
