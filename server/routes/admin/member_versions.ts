/**
 * The release and the peer protocol of each member, for following a rolling upgrade.
 *
 * @module
 */
import { askMembers } from "../../http/node_question.ts";
import type { AppContext } from "../../http/context.ts";
import { described } from "../../wire/schemas.ts";
import { productVersion } from "../../wire/version.ts";

/** Both are null for a member that does not respond. */
export interface MemberVersion {
  readonly version: string | null;
  readonly protocol: number | null;
}

type Reported = { readonly version: string; readonly protocol?: number };
type Member = { readonly name: string; readonly nodeId: number };

/** Schema of the fields of {@linkcode MemberVersion}. */
export const memberVersionProperties = {
  version: described("string|null", "Release that the member runs; null if it does not respond"),
  protocol: described("integer|null", "Highest peer protocol that it offers; null likewise"),
} as const;

const responseMsMax = 250;

/** Releases before 0.2.0 report no protocol, so the one negotiated with them is used. */
export function memberVersion(
  { peers }: Pick<AppContext, "peers">,
  { nodeId, reported }: { readonly nodeId: number; readonly reported: Reported | undefined },
): MemberVersion {
  if (reported === undefined) return { version: null, protocol: null };
  const negotiated = peers.isConnected(nodeId) ? peers.protocolOf(nodeId) : null;
  return { version: reported.version, protocol: reported.protocol ?? negotiated };
}

/** Queries the connected members, and returns a lookup of their responses. */
export async function fetchMemberVersions(
  context: AppContext,
  deadlineMs: number,
  { waitMs = responseMsMax }: { readonly waitMs?: number } = {},
): Promise<(member: Member) => MemberVersion> {
  const { clock, config, peers } = context;
  // Every release responds to this request, and includes its version.
  const others = await askMembers<Reported>(context, {
    kind: "figures",
    question: null,
    deadlineMs: Math.min(deadlineMs, clock.monotonicMs() + waitMs),
  });
  const own = { version: productVersion, protocol: peers.ownProtocol };
  return ({ name, nodeId }) =>
    name === config.nodeName ? own : memberVersion(context, { nodeId, reported: others.get(name) });
}
