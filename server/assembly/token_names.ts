/**
 * Chooses the secrets from which the IDs of unnamed access tokens are derived (`access/token_naming.ts`).
 *
 * @module
 */
import { TokenNaming } from "../access/token_naming.ts";
import type { Node } from "../node/lifecycle.ts";
import type { Host } from "./host.ts";
import type { AssembleOptions } from "./options.ts";
import type { Peers } from "./peers.ts";

interface NamingInputs {
  readonly host: Host;
  readonly peers: Peers;
  readonly node: Node;
  /** Called when the IDs have changed. */
  onChange(): void;
}

/** Starts to name tokens. The caller stops it. */
export function startTokenNaming(
  { config, credentials }: AssembleOptions,
  { host, peers, node, onChange }: NamingInputs,
): TokenNaming {
  const { clock, logger, disk, dataDirectory } = host;
  if (credentials.legacyClusterSecret !== undefined) {
    const advice =
      "the file is UTF-16 or has several CRLF lines; unless all members have an identical " +
      "file, they need peer protocol 14 and a name for each token in --access-token-file";
    logger.log("warn", "cluster_secret_encoding", { advice });
  }
  const { clusterSecret, legacyClusterSecret, previousClusterSecret: previous } = credentials;
  return new TokenNaming({
    node,
    clock,
    logger,
    disk,
    dataDirectory,
    electionTimeoutMs: config.number("electionTimeout"),
    // A node that refuses members has no cluster secret.
    secret: peers.refusesMembers ? node.nonce : legacyClusterSecret ?? clusterSecret,
    previousSecret: peers.refusesMembers ? undefined : previous?.legacySecret ?? previous?.secret,
    onChange,
  });
}
