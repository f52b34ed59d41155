/**
 * The version of link messages, and the kinds of writes that a peer can store.
 *
 * A message without a version counts as one of release 0.6.0, which announces each capability in a field of its own:
 * `Ask.acceptsDerived` and `Head.exact`. Such a peer may lack one for a while, until it has seen all its members. It
 * reads the same fields from us, so every message still has them.
 *
 * Only the writer of a write is ever changed to suit a peer. Otherwise the page is withheld, which the peer cannot tell
 * from a lost response, so its position stays and nothing is lost.
 *
 * @module
 */
import { hasMovedExpiry } from "../../sharding/shard/conflicts/lifetime.ts";
import type { Write } from "../../sharding/shard/conflicts/write.ts";
import { withoutDetails } from "../../sharding/shard/model/origin.ts";
import { valueWriter, withWriter } from "../../sharding/shard/model/value.ts";
import type { Row } from "./directory.ts";
import { mergesExpiries } from "./merge_rules.ts";
import type { Ask, Head, PageKey } from "./message.ts";
import type { States } from "./states.ts";

/** The version that this release sends. Versions only add fields, so a later one is accepted too. On the wire. */
export const messageVersion = 2;

/** The version of a message that has none. */
const versionBefore = 1;

/** A property of a key's writes, which the receiver must be able to store and show. */
export type Capability = "isDerived" | "isExact" | "hasMovedExpiry";

interface Requirement {
  readonly description: string;
  /** The first release that has it. */
  readonly release: string;
  isNeededBy(writes: readonly Write[]): boolean;
}

const requirements: Readonly<Record<Capability, Requirement>> = {
  isDerived: {
    description: "updates such as patches and appends",
    release: "0.6.0",
    isNeededBy: (writes) => writes.some(({ isDerived }) => isDerived),
  },
  isExact: {
    description: "exact numbers",
    release: "0.6.0",
    isNeededBy: (writes) => writes.some(({ isExact }) => isExact),
  },
  hasMovedExpiry: { description: "merged TTLs", release: "0.7.0", isNeededBy: hasMovedExpiry },
};

/** Returns the capabilities that the sender of an ask lacks. */
export function lackedBy(
  head: Head,
  { acceptsDerived }: Ask,
): readonly Capability[] {
  const { version = versionBefore, from, exact } = head;
  const lacked = mergesExpiries(head) ? [] : ["hasMovedExpiry"] as const;
  if (version > versionBefore) return lacked;
  return [
    ...lacked,
    ...acceptsDerived ? [] : ["isDerived"] as const,
    ...exact?.includes(from.identity) ? [] : ["isExact"] as const,
  ];
}

/** Returns the first of some capabilities that a page needs. */
export function neededBy(
  keys: readonly PageKey[],
  capabilities: readonly Capability[],
): Capability | undefined {
  return capabilities.find((one) => keys.some(({ fresh }) => requirements[one].isNeededBy(fresh)));
}

/** Returns a key for a peer below cluster version 20, which may show the details of an origin as a part of its node. */
export function withoutOriginDetails(key: PageKey): PageKey {
  const fresh = key.fresh.map((write) => {
    const { envelope } = write;
    const writer = withoutDetails(valueWriter(envelope, 0, envelope.length));
    return { ...write, envelope: withWriter(envelope, writer) };
  });
  return { ...key, fresh };
}

/** Explains a halt, with its remedy. In ASCII, because it is also sent to the peer. */
export function haltDetail(name: string, capability: Capability): string {
  const { description, release } = requirements[capability];
  return `Sending to ${name} is suspended until it can store ${description}. ` +
    `Upgrade all nodes of ${name} to release ${release} or later, start them, and finalize the upgrade`;
}

/** Returns `Head.exact`. A peer of release 0.6.0 makes exact writes only once it lists all linked clusters. */
export function exactIdentities({ directory, identity }: States): number[] {
  return [identity, ...directory.exact ?? []];
}

/** Returns those of some identities that belong to the other clusters of a directory. */
export function identitiesAmong(rows: readonly Row[], identities: readonly number[]): number[] {
  return rows.slice(1).map(({ identity }) => identity).filter((one) => identities.includes(one));
}
