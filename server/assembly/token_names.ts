/**
 * Chooses the secrets from which the IDs of unnamed access tokens are derived (`requests/access/token_naming.ts`).
 *
 * @module
 */
import { TokenNaming } from "../requests/access/token_naming.ts";
import { namingSecretsOf } from "../legacy/token_ids.ts";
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
  return new TokenNaming({
    node,
    clock,
    logger,
    disk,
    dataDirectory,
    electionTimeoutMs: config.number("electionTimeout"),
    // A node that refuses members has no cluster secret.
    ...peers.refusesMembers ? { secret: node.nonce } : namingSecretsOf(credentials),
    onChange,
  });
}
