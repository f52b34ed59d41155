/**
 * The handshake of `handshake.ts` over a connection: nonces, proofs and their comparison.
 *
 * Invariants:
 *
 *  1. A nonce is used for one connection, so that no proof can be replayed.
 *  2. A listener proves itself only to a node that has proven itself.
 *  3. Proofs are compared in constant time.
 *  4. A dialer proves itself only to a node that says it is the one that was dialed. If another node
 *     answers at the address, it closes no connection that it has.
 *
 * @module
 */
import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import type { PeerConnection } from "./connection_deno.ts";
import {
  type Challenge,
  commonVersion,
  decodeChallenge,
  decodeHello,
  decodeWelcome,
  encodeChallenge,
  encodeHello,
  encodeRefusal,
  encodeWelcome,
  HandshakeRefusedError,
  type Hello,
  isSameCluster,
  nonceSizeBytes,
  provenBytes,
  type Purpose,
} from "./handshake.ts";
import type { NodeId } from "../raft/types.ts";
import type { TransportIdentity } from "./transport.ts";
import { protocolSince, protocolVersionMin } from "./protocol.ts";

/** Thrown if the other side closes the connection during the handshake. */
export class ConnectionEndedError extends Error {
  override readonly name = "ConnectionEndedError";
}

/** A node that has proven its identity. */
export interface Greeted {
  readonly hello: Hello;
  /** The newest version that both sides speak. */
  readonly version: number;
}

/** Purpose and target of a new connection. */
export interface DialPurpose {
  readonly purpose: Purpose;
  /** The node that must answer. Any node may unless given. */
  readonly wantedId?: NodeId;
}

/** A node as the listener knows it. */
export type Standing = "member" | "removed" | "unknown";

/** Options of a {@linkcode PeerGreeter}. */
export interface PeerGreeterConfig {
  readonly secret: string;
  /** Replaces `secret` on connections with a protocol version before `decodedSecret`. */
  readonly legacySecret?: string;
  /** Newest version to speak. */
  readonly versionMax: number;
}

/** Performs handshakes. */
export class PeerGreeter {
  readonly #config: PeerGreeterConfig;

  constructor(config: PeerGreeterConfig) {
    this.#config = config;
  }

  /**
   * Performs the handshake as the dialer.
   *
   * @throws {HandshakeRefusedError} {ConnectionEndedError} {MalformedBytesError} {RangeError}
   */
  async dial(
    connection: PeerConnection,
    identity: TransportIdentity,
    { purpose, wantedId }: DialPurpose,
  ): Promise<Challenge> {
    const hello: Hello = {
      ...identity,
      purpose,
      versionMin: protocolVersionMin,
      versionMax: this.#config.versionMax,
      nonce: randomBytes(nonceSizeBytes),
    };
    connection.send(encodeHello(hello));
    const challenge = decodeChallenge(await received(connection));
    if (challenge.version < protocolVersionMin || challenge.version > this.#config.versionMax) {
      throw new HandshakeRefusedError(`it uses protocol version ${challenge.version}`);
    }
    const { nodeId, clusterId } = challenge;
    const isWanted = nodeId === wantedId && clusterId === identity.clusterId;
    if (wantedId !== undefined && !isWanted) {
      throw new HandshakeRefusedError(`it is node ${nodeId}, and not node ${wantedId}`);
    }
    connection.send(this.#proof("dialer", hello, challenge));
    const proof = decodeWelcome(await received(connection));
    if (!this.#isProven("listener", hello, challenge, proof)) {
      throw new HandshakeRefusedError("it does not know the cluster secret");
    }
    return challenge;
  }

  /**
   * Performs the handshake as the listener. A refused node gets the reason.
   *
   * @throws {HandshakeRefusedError} {ConnectionEndedError} {MalformedBytesError} {RangeError}
   */
  async welcome(
    connection: PeerConnection,
    identity: TransportIdentity,
    options: { standingOf(nodeId: NodeId): Standing },
  ): Promise<Greeted> {
    const hello = decodeHello(await received(connection));
    const version = commonVersion(hello, {
      min: protocolVersionMin,
      max: this.#config.versionMax,
    });
    if (version === undefined) {
      const theirs = `peer protocol versions ${hello.versionMin} to ${hello.versionMax}`;
      const own = `${protocolVersionMin} to ${this.#config.versionMax}`;
      refuse(connection, `node ${hello.nodeId} supports ${theirs}, but this node supports ${own}`);
    }
    if (identity.nodeId === 0 && hello.purpose !== "ask") {
      refuse(connection, "this node has not joined a cluster yet", { isPassing: true });
    }
    if (!isSameCluster(hello, identity)) refuse(connection, "it belongs to another cluster");
    const standing = hello.purpose === "ask" ? "member" : options.standingOf(hello.nodeId);
    if (standing === "removed") refuse(connection, `node ${hello.nodeId} was removed`);
    if (standing === "unknown") {
      refuse(connection, `node ${hello.nodeId} is not a member`, { isPassing: true });
    }
    const challenge: Challenge = { ...identity, version, nonce: randomBytes(nonceSizeBytes) };
    connection.send(encodeChallenge(challenge));
    const answer = await received(connection);
    if (!this.#isProven("dialer", hello, challenge, answer)) {
      // A node that only asks has no id yet.
      const who = hello.nodeId === 0 ? "a new node" : `node ${hello.nodeId}`;
      refuse(connection, `${who} does not know the cluster secret`);
    }
    connection.send(encodeWelcome(this.#proof("listener", hello, challenge)));
    return { hello, version };
  }

  #proof(who: "dialer" | "listener", hello: Hello, challenge: Challenge): Uint8Array {
    const bytes = provenBytes(who, hello, challenge);
    const { secret, legacySecret = secret } = this.#config;
    const key = challenge.version < protocolSince.decodedSecret ? legacySecret : secret;
    return createHmac("sha256", key).update(bytes).digest();
  }

  #isProven(
    who: "dialer" | "listener",
    hello: Hello,
    challenge: Challenge,
    proof: Uint8Array,
  ): boolean {
    const wanted = this.#proof(who, hello, challenge);
    return proof.length === wanted.length && timingSafeEqual(proof, wanted);
  }
}

async function received(connection: PeerConnection): Promise<Uint8Array> {
  const bytes = await connection.next();
  if (bytes === undefined) throw new ConnectionEndedError("it closed the connection");
  return bytes;
}

function refuse(
  connection: PeerConnection,
  why: string,
  options?: { readonly isPassing: boolean },
): never {
  connection.send(encodeRefusal(why));
  throw new HandshakeRefusedError(why, options);
}
