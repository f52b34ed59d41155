/**
 * A SeaweedFS server with its S3 gateway, on loopback. Unlike s3rver, it checks signatures and pages its listings.
 *
 * @module
 */
import { rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { freePorts } from "./free_ports.ts";
import { findProgram } from "./programs.ts";
import { RunningProcess } from "./running_process.ts";
import { type S3Server, untilStoring } from "./s3_server.ts";

/** Undefined if it is not installed. `.ci/run sweep` installs it. */
export const weedProgram: string | undefined = findProgram("weed");

/**
 * Starts a server in a folder, and waits until a new bucket accepts objects.
 *
 * @param options.host The gateway's address, for a test in a private network.
 */
export async function startSeaweed(
  folder: string,
  bucket: string,
  { host = "127.0.0.1" }: { readonly host?: string } = {},
): Promise<S3Server> {
  const [accessKey, secretKey] = ["test", crypto.randomUUID()];
  const identities = [{
    name: "test",
    credentials: [{ accessKey, secretKey }],
    actions: ["Admin"],
  }];
  Deno.mkdirSync(folder);
  Deno.writeTextFileSync(`${folder}/s3.json`, JSON.stringify({ identities }));
  const parts = ["s3", "master", "volume", "filer"];
  const ports = freePorts(8);
  const process = new RunningProcess([
    ...["-logtostderr", "server", `-dir=${folder}`, "-ip=127.0.0.1", "-ip.bind=127.0.0.1"],
    ...["-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=64"],
    ...["-volume.max=32", "-volume.minFreeSpace=0", `-filer.localSocket=${folder}/filer.sock`],
    ...["-s3", `-s3.config=${folder}/s3.json`, `-s3.localSocket=${folder}/s3.sock`],
    ...["-s3.port.iceberg=0", `-s3.ip.bind=${host}`],
    ...parts.flatMap((part, index) => [
      `-${part}.port=${ports[index]}`,
      `-${part}.port.grpc=${ports[index + 4]}`,
    ]),
  ], { program: weedProgram });
  const stop = async (): Promise<void> => {
    process.signal("SIGKILL");
    await process.ended;
    // No flag moves these.
    for (const [index, part] of parts.entries()) {
      rmSync(`${tmpdir()}/seaweedfs-${part}-grpc-${ports[index + 4]}.sock`, { force: true });
    }
  };
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  const server = {
    endpoint: `http://${host}:${ports[0]}`,
    credentials,
    [Symbol.asyncDispose]: stop,
  };
  await untilStoring(server, { process, bucket });
  return server;
}
