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
 *  5. Both proofs of a handshake use the same secret. The dialer chooses it.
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
  versionAdvice,
} from "./handshake.ts";
import type { NodeId } from "../raft/types.ts";
import type { TransportIdentity } from "./transport.ts";
import { protocolVersionMin } from "./protocol.ts";
import { tlsModeAdvice } from "./stream_deno.ts";

const secretAdvice = "to change it, restart all members with the old one in " +
  "--previous-cluster-secret-file before any drops it";

/** Thrown if the listener rejects the dialer's proof. */
export class SecretRefusedError extends HandshakeRefusedError {}

/** Thrown if the other side speaks TLS on a plaintext connection. */
export class TlsExpectedError extends HandshakeRefusedError {}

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

/** A cluster secret. */
export interface PeerSecret {
  readonly secret: string;
}

/** Options of a {@linkcode PeerGreeter}. */
export interface PeerGreeterConfig extends PeerSecret {
  /** Also accepted, while the secret is being rotated. */
  readonly previous?: PeerSecret;
  /** Newest version to speak. */
  readonly versionMax: number;
}

/** Performs handshakes. */
export class PeerGreeter {
  /** The accepted secrets, the current one first. */
  readonly secrets: readonly PeerSecret[];
  /** Newest version to offer. It only rises. */
  versionMax: number;
  readonly #config: PeerGreeterConfig;

  constructor(config: PeerGreeterConfig) {
    this.#config = config;
    this.versionMax = config.versionMax;
    this.secrets = config.previous === undefined ? [config] : [config, config.previous];
  }

  /**
   * Performs the handshake as the dialer.
   *
   * @throws {HandshakeRefusedError} {ConnectionEndedError} {MalformedBytesError} {RangeError}
   */
  async dial(
    connection: PeerConnection,
    identity: TransportIdentity,
    { purpose, wantedId, secret = this.#config }: DialPurpose & { readonly secret?: PeerSecret },
  ): Promise<Challenge> {
    const hello: Hello = {
      ...identity,
      purpose,
      versionMin: protocolVersionMin,
      versionMax: this.versionMax,
      nonce: randomBytes(nonceSizeBytes),
    };
    connection.send(encodeHello(hello));
    const challenge = decodeChallenge(await received(connection));
    if (challenge.version < protocolVersionMin || challenge.version > hello.versionMax) {
      throw new HandshakeRefusedError(`it uses protocol version ${challenge.version}`);
    }
    const { nodeId, clusterId } = challenge;
    const isWanted = nodeId === wantedId && clusterId === identity.clusterId;
    if (wantedId !== undefined && !isWanted) {
      throw new HandshakeRefusedError(`it is node ${nodeId}, and not node ${wantedId}`);
    }
    connection.send(proofOf(provenBytes("dialer", hello, challenge), secret));
    const proof = listenerProof(await received(connection));
    if (!isEqual(proof, proofOf(provenBytes("listener", hello, challenge), secret))) {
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
      max: this.versionMax,
    });
    if (version === undefined) {
      const theirs = `peer protocol versions ${hello.versionMin} to ${hello.versionMax}`;
      const own = `${protocolVersionMin} to ${this.versionMax}`;
      const found = `node ${hello.nodeId} supports ${theirs}, but this node supports ${own}`;
      refuse(connection, `${found}; ${versionAdvice}`);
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
    const proven = provenBytes("dialer", hello, challenge);
    const secret = this.secrets.find((known) => isEqual(answer, proofOf(proven, known)));
    if (secret === undefined) {
      // A node that only asks has no id yet.
      const who = hello.nodeId === 0 ? "a new node" : `node ${hello.nodeId}`;
      refuse(connection, `${who} does not know the cluster secret; ${secretAdvice}`);
    }
    const proof = proofOf(provenBytes("listener", hello, challenge), secret);
    connection.send(encodeWelcome(proof));
    return { hello, version };
  }
}

function proofOf(bytes: Uint8Array, { secret }: PeerSecret): Uint8Array {
  return createHmac("sha256", secret).update(bytes).digest();
}

function isEqual(proof: Uint8Array, wanted: Uint8Array): boolean {
  return proof.length === wanted.length && timingSafeEqual(proof, wanted);
}

/** In every release, only a wrong secret is refused in place of a welcome. */
function listenerProof(welcome: Uint8Array): Uint8Array {
  try {
    return decodeWelcome(welcome);
  } catch (error) {
    throw error instanceof HandshakeRefusedError ? new SecretRefusedError(error.message) : error;
  }
}

async function received(connection: PeerConnection): Promise<Uint8Array> {
  const bytes = await connection.next().catch((error) => {
    if (!connection.hasTlsInput) throw error;
    return undefined;
  });
  if (bytes !== undefined) return bytes;
  if (!connection.hasTlsInput) throw new ConnectionEndedError("it closed the connection");
  // A dialer whose TLS is optional returns in plaintext.
  throw new TlsExpectedError(`it expects TLS; ${tlsModeAdvice}`, { isPassing: true });
}

function refuse(
  connection: PeerConnection,
  why: string,
  options?: { readonly isPassing: boolean },
): never {
  connection.send(encodeRefusal(why));
  throw new HandshakeRefusedError(why, options);
}
