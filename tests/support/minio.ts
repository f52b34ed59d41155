/**
 * A MinIO server on loopback, whose bucket has versioning and Object Lock.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { createHash } from "node:crypto";
import { childrenOf, fieldOf, parseS3Xml } from "../../storage/archive/s3_xml.ts";
import type { S3Credentials } from "../../storage/archive/store_s3_deno.ts";
import { freePorts } from "./free_ports.ts";
import { findProgram } from "./programs.ts";
import { RunningProcess } from "./running_process.ts";
import { type S3Server, sendSigned, untilStoring } from "./s3_server.ts";

/** Undefined if it is not installed. `.ci/run sweep` installs it. */
export const minioProgram: string | undefined = findProgram("minio");

const retention = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>" +
  "<DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention>" +
  "</Rule></ObjectLockConfiguration>";

/** Starts a server in a folder, with a bucket that locks every version for a day, in compliance mode. */
export async function startMinio(folder: string, bucket: string): Promise<S3Server> {
  const credentials = { accessKeyId: "test", secretAccessKey: crypto.randomUUID() };
  const address = `127.0.0.1:${freePorts(1)[0]}`;
  const process = new RunningProcess([
    ...["server", "--quiet", "--address", address],
    ...["--certs-dir", `${folder}/certs`, `${folder}/data`],
  ], {
    program: minioProgram,
    // Inherited variables could configure targets for notifications or logs.
    wrapper: [
      ...["env", "-i", `HOME=${folder}`, "AWS_EC2_METADATA_DISABLED=true"],
      ...["MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off"],
      // Allows a directory on the root file system, and allocates fewer buffers.
      "MINIO_CI_CD=on",
      `MINIO_ROOT_USER=${credentials.accessKeyId}`,
      `MINIO_ROOT_PASSWORD=${credentials.secretAccessKey}`,
    ],
  });
  await using started = new AsyncDisposableStack();
  const stop = async (): Promise<void> => {
    process.signal("SIGKILL");
    await process.ended;
  };
  started.defer(stop);
  const server = { endpoint: `http://${address}`, credentials, [Symbol.asyncDispose]: stop };
  const headers = { "x-amz-bucket-object-lock-enabled": "true" };
  await untilStoring(server, { process, bucket, headers });
  const { status, text } = await sendSigned(server, `${bucket}?object-lock`, {
    method: "PUT",
    body: retention,
    headers: { "content-md5": createHash("md5").update(retention).digest("base64") },
  });
  equal(status, 200, text);
  started.move();
  return server;
}

/** Returns temporary credentials that have only the permissions of an IAM policy. */
export async function assumePolicy(server: S3Server, policy: string): Promise<S3Credentials> {
  const form = { Action: "AssumeRole", Version: "2011-06-15", Policy: policy };
  const { status, text } = await sendSigned(server, "", {
    service: "sts",
    method: "POST",
    headers: { "content-type": "application/x-www-form-urlencoded" },
    body: String(new URLSearchParams(form)),
  });
  equal(status, 200, text);
  const [result] = childrenOf(parseS3Xml(new TextEncoder().encode(text)), "AssumeRoleResult");
  const [granted] = childrenOf(result, "Credentials");
  return {
    accessKeyId: fieldOf(granted, "AccessKeyId"),
    secretAccessKey: fieldOf(granted, "SecretAccessKey"),
    sessionToken: fieldOf(granted, "SessionToken"),
  };
}
