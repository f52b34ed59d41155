/**
 * Problems and metrics of tokens, client certificates and bucket credentials that expire while they are in use.
 *
 * @module
 */
import { storeCredentials } from "../../../object_stores/credential_watch.ts";
import { bundleEndMs } from "../../../config/certificate_chain.ts";
import type { LinkView } from "../../../node/mod.ts";
import type { RequestServer } from "../../../requests/pipeline/request_server.ts";
import type { CredentialExpiry } from "../../../telemetry/credential_expiry.ts";
import type { ClusterProblemCode } from "../../../telemetry/problem_table.ts";

/** The facts that are judged. */
export interface CredentialFacts {
  readonly told: ReadonlyMap<string, { readonly credentials?: readonly CredentialExpiry[] }>;
  /** False hides names, numbers and times, which belong to other tenants. */
  readonly isOperator?: boolean;
}

/** For each problem, in a node's report and in the text. */
const namedCountMax = 5;

const titles: Readonly<Record<CredentialExpiry["kind"], string>> = {
  token: "the token",
  old_secret: "the previous secret of the token",
  client_certificate: "the certificate of",
  store_credentials: "they",
};

const summaries = {
  token_expired: "A client uses an access token that has expired",
  token_expiring: "A client uses an access token that expires soon",
  client_certificate_expired: "An etcd client's certificate has expired, and no renewal was seen",
  client_certificate_expiring: "An etcd client uses a certificate that expires soon",
  archive_credentials_expiring: "The credentials for a bucket are not being renewed",
} as const satisfies Partial<Record<ClusterProblemCode, string>>;
type Code = keyof typeof summaries;

/** Returns the credentials that are in use on this node, with the earliest expiry first. */
export function credentialsInUse(
  { context: { cluster, clock }, authenticator, clientCertificates }: Pick<
    RequestServer,
    "context" | "authenticator" | "clientCertificates"
  >,
): CredentialExpiry[] {
  const nowMs = clock.wallMicros() / 1_000;
  return [
    ...authenticator.expiries.inUse(cluster.access, cluster.nowMicros() / 1_000),
    ...clientCertificates.inUse(nowMs),
    ...storeCredentials.inUse(nowMs),
  ].sort((left, right) => left.endsAtMs - right.endsAtMs);
}

/** Returns the bounded part of a node's credentials that it reports to the others. */
export function credentialFigures(inUse: readonly CredentialExpiry[]): CredentialExpiry[] {
  const troubled = Map.groupBy(inUse.filter(({ state }) => state !== "valid"), codeOf);
  return [...troubled.values()].flatMap((list) => list.slice(0, namedCountMax + 1));
}

/** Returns the earliest expiry of each kind, in seconds since 1970. Metrics may be public, so they have no names. */
export function credentialStatistics(inUse: readonly CredentialExpiry[]): object {
  const endTime = (...kinds: CredentialExpiry["kind"][]): number | undefined => {
    const first = inUse.find(({ kind }) => kinds.includes(kind));
    return first && first.endsAtMs / 1_000;
  };
  return {
    tokenEndTime: endTime("token", "old_secret"),
    clientCertificateEndTime: endTime("client_certificate"),
    storeCredentialsEndTime: endTime("store_credentials"),
  };
}

/** Adds the earliest expiry of a link's CA bundle to that of the certificates in a node's statistics. */
export function certificateEndTimes(statistics: object, links: readonly LinkView[] = []): object {
  const { certificateEndTime }: { certificateEndTime?: object } = statistics;
  const endMs = Math.min(...links.map(({ ca }) => bundleEndMs(ca) ?? Infinity));
  return { ...certificateEndTime, link_ca: endMs / 1_000 };
}

/** Returns one problem for each code, with the nodes that see it. */
export function credentialProblems(
  { told, isOperator = true }: CredentialFacts,
): { code: Code; nodes: string[]; detail: string }[] {
  const reports = [...told]
    .flatMap(([node, { credentials = [] }]) => credentials.map((one) => ({ ...one, node })))
    .filter(({ kind }) => kind in titles)
    .sort((left, right) => left.endsAtMs - right.endsAtMs);
  return [...Map.groupBy(reports, codeOf)].map(([code, list]) => {
    if (!isOperator) return { code, nodes: [], detail: summaries[code] };
    const nodes = [...new Set(list.map(({ node }) => node))].sort();
    const texts = [...new Set(list.map(expiryText))];
    const more = texts.length > namedCountMax ? ", and others" : "";
    const detail = `${summaries[code]}: ${texts.slice(0, namedCountMax).join(", ")}${more}`;
    return { code, nodes, detail };
  });
}

function codeOf({ kind, state }: CredentialExpiry): Code {
  if (kind === "client_certificate") {
    return state === "rejected" ? "client_certificate_expired" : "client_certificate_expiring";
  }
  if (kind === "store_credentials") return "archive_credentials_expiring";
  return state === "rejected" ? "token_expired" : "token_expiring";
}

function expiryText({ kind, name, id, endsAtMs, state }: CredentialExpiry): string {
  const time = new Date(endsAtMs).toISOString();
  if (kind === "store_credentials") return `${titles[kind]} are valid until ${time}`;
  const named = id === undefined ? name : `${name} (ID ${id})`;
  return `${titles[kind]} ${named} ${state === "rejected" ? "expired" : "expires"} at ${time}`;
}
