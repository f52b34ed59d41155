/**
 * What the real S3 servers of the tests have in common.
 *
 * @module
 */
import { AwsClient } from "npm:aws4fetch@1.0.20";
import type { S3Credentials } from "../../storage/archive/store_s3_deno.ts";
import { until } from "../cluster/cluster_life.ts";
import type { RunningProcess } from "./running_process.ts";

/** A running server. */
export interface S3Server extends AsyncDisposable {
  readonly endpoint: string;
  /** They permit everything. */
  readonly credentials: S3Credentials;
}

/** Sends a signed request, once. */
export async function sendSigned(
  { endpoint, credentials }: S3Server,
  path: string,
  { service = "s3", ...request }: RequestInit & { readonly service?: string } = {},
): Promise<{ readonly status: number; readonly text: string }> {
  const client = new AwsClient({ ...credentials, service, region: "us-east-1", retries: 0 });
  const signal = AbortSignal.timeout(30_000);
  const response = await client.fetch(`${endpoint}/${path}`, { ...request, signal });
  return { status: response.status, text: await response.text() };
}

/**
 * Waits until a starting server has created a bucket and stored an object. If it never does, it is stopped.
 *
 * @param options.headers Those of the request that creates the bucket.
 */
export async function untilStoring(
  server: S3Server,
  { process, bucket, headers }: {
    readonly process: RunningProcess;
    readonly bucket: string;
    readonly headers?: HeadersInit;
  },
): Promise<void> {
  const isReady = async (): Promise<boolean> => {
    await sendSigned(server, bucket, { method: "PUT", headers });
    return (await sendSigned(server, `${bucket}/ready`, { method: "PUT", body: "x" })).status ===
      200;
  };
  try {
    const patience = { waitMsMax: 120_000, pollMs: 200 };
    await until("the server to store an object", () => isReady().catch(() => false), patience);
  } catch (error) {
    await server[Symbol.asyncDispose]();
    throw new Error(process.lines.slice(-30).join("\n"), { cause: error });
  }
}

/** Returns credentials as variables of the environment. */
export function environmentOf(
  { accessKeyId, secretAccessKey, sessionToken = "" }: S3Credentials,
): Record<string, string> {
  return {
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    AWS_SESSION_TOKEN: sessionToken,
    AWS_EC2_METADATA_DISABLED: "true",
  };
}
