/**
 * The endpoint, region, addressing style and server-side encryption of a bucket, from URL parameters and the environment.
 *
 * @module
 */
import { isIP } from "node:net";

/** The place to which requests for a bucket are sent. */
export interface BucketLocation {
  /** Origin and path, without a trailing slash. */
  readonly endpoint: string;
  readonly region: string;
  /** True for path-style requests, false for virtual-hosted ones. */
  readonly isInPath: boolean;
  /** `HOST:PORT` of the requests. */
  readonly address: string;
  readonly encryption: { readonly algorithm: string; readonly kmsKeyId?: string } | undefined;
  /** URL parameters that give the same location without the environment. */
  readonly query: string;
}

const parameterNames = ["endpoint", "region", "addressing", "sse", "sse_kms_key_id"];

/** Locates the bucket of an `s3:` URL. @returns The reason as a string if the URL is invalid. */
export function locateBucket(
  { hostname: bucket, searchParams }: URL,
  environment: (name: string) => string | undefined,
): BucketLocation | string {
  const unknown = [...searchParams.keys()].find((name) => !parameterNames.includes(name));
  if (unknown !== undefined) {
    return `${unknown} is not a parameter of a store; use ${parameterNames.join(", ")}`;
  }
  const region = searchParams.get("region") ??
    (environment("AWS_REGION") || environment("AWS_DEFAULT_REGION") || "us-east-1");
  // It becomes a part of a host name.
  if (!/^[\w-]*$/.test(region)) return "the region may contain only letters, digits and dashes";
  const addressing = searchParams.get("addressing");
  if (![null, "path", "virtual"].includes(addressing)) return "addressing must be path or virtual";
  const custom = searchParams.get("endpoint") ??
    (environment("AWS_ENDPOINT_URL_S3") || environment("AWS_ENDPOINT_URL") || undefined);
  const url = URL.parse(custom ?? awsEndpoint("s3", region));
  if (url === null || !/^https?:$/.test(url.protocol)) {
    return "the endpoint must begin with https:// or http://";
  }
  // A standby shows its URL to clients.
  if (url.username !== "" || url.password !== "") {
    return "the endpoint must not contain credentials";
  }
  if (url.search !== "") return "the endpoint must not have a query; separate parameters with &";
  // The wildcard certificate of AWS does not cover bucket names with a dot.
  const isInPath = addressing === null
    ? custom !== undefined || bucket.includes(".")
    : addressing === "path";
  if (!isInPath && isIP(url.hostname.replaceAll(/[[\]]/g, "")) !== 0) {
    return "addressing=virtual needs an endpoint with a host name, not an IP address";
  }
  const path = url.pathname.replace(/\/+$/, "");
  // Existing archives have the bucket's own URL as their endpoint. Their objects must not move.
  const endpoint = url.origin + (addressing === null && path === `/${bucket}` ? "" : path);
  const encryption = encryptionOf(searchParams);
  if (typeof encryption === "string") return encryption;
  const query = [
    ...custom === undefined
      ? []
      : [`endpoint=${endpoint.replaceAll(/[%&+,]/g, encodeURIComponent)}`],
    `region=${region}`,
    ...addressing === null ? [] : [`addressing=${addressing}`],
    ...encryption ? [`sse=${encryption.algorithm}`] : [],
    ...encryption?.kmsKeyId ? [`sse_kms_key_id=${encryption.kmsKeyId}`] : [],
  ].join("&");
  const address = `${isInPath ? "" : `${bucket}.`}${addressOf(url)}`;
  return { endpoint, region, isInPath, address, encryption, query };
}

/** Returns the regional endpoint of an AWS service. */
export function awsEndpoint(service: string, region: string): string {
  return `https://${service}.${region}.amazonaws.com${region.startsWith("cn-") ? ".cn" : ""}`;
}

/** Returns the `HOST:PORT` of an HTTP URL. */
export function addressOf({ hostname, port, protocol }: URL): string {
  return `${hostname}:${port || (protocol === "http:" ? 80 : 443)}`;
}

/** Reads the parameters for server-side encryption. @returns The reason as a string if they are invalid. */
function encryptionOf(parameters: URLSearchParams): BucketLocation["encryption"] | string {
  const [algorithm, kmsKeyId] = [parameters.get("sse"), parameters.get("sse_kms_key_id")];
  if (![null, "AES256", "aws:kms", "aws:kms:dsse"].includes(algorithm)) {
    return "sse must be AES256, aws:kms or aws:kms:dsse";
  }
  if (kmsKeyId === null) return algorithm === null ? undefined : { algorithm };
  if (!algorithm?.startsWith("aws:kms")) return "sse_kms_key_id needs sse=aws:kms";
  // It becomes the value of a header.
  return /^[\w:/.-]+$/.test(kmsKeyId)
    ? { algorithm, kmsKeyId }
    : "sse_kms_key_id must be the ID, alias or ARN of a key";
}
