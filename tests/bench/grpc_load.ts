/**
 * Puts over gRPC, for etcd: by h2load (Debian's nghttp2-client), one request in flight a connection.
 *
 * h2load sends one body over and over, so all puts are of one key: that is no harder for etcd, whose
 * log and index grow by a revision each.
 *
 * @module
 */
import { percentile } from "./statistics.ts";
import { keyText, valueText } from "./protocols.ts";

/** Result of a load. */
export interface GrpcResult {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** A load over gRPC. */
export interface GrpcLoad {
  readonly port: number;
  readonly connectionCount: number;
  readonly durationMs: number;
  readonly valueSizeBytes: number;
  /** A folder for the body and h2load's log. */
  readonly directory: string;
}

/** Runs puts against etcd. @throws where h2load fails or any request does. */
export async function runGrpcPuts(load: GrpcLoad): Promise<GrpcResult> {
  const { port, connectionCount, durationMs, directory } = load;
  const body = `${directory}/put.grpc`;
  const log = `${directory}/h2load.log`;
  Deno.writeFileSync(body, grpcFrame(putRequest(keyText(0), valueText(load.valueSizeBytes))));
  const command = new Deno.Command("h2load", {
    args: [
      ...["-D", `${Math.ceil(durationMs / 1_000)}`, "--warm-up-time=1", "-c", `${connectionCount}`],
      ...["-m", "1", "-t", "1", "-d", body, `--log-file=${log}`],
      ...["-H", "content-type: application/grpc", "-H", "te: trailers"],
      `http://127.0.0.1:${port}/etcdserverpb.KV/Put`,
    ],
  });
  const { success, stdout } = await command.output();
  if (!success) throw new Error("Cannot load etcd: h2load failed");
  const text = new TextDecoder().decode(stdout);
  const perSecond = Number(/finished in [^,]+, ([\d.]+) req\/s/.exec(text)?.[1] ?? NaN);
  const latencies = parseLatencies(Deno.readTextFileSync(log));
  Deno.removeSync(log);
  return { perSecond, p50Ms: percentile(latencies, 0.5), p99Ms: percentile(latencies, 0.99) };
}

/** Reads the microseconds in the third column of h2load's log; sorted, in milliseconds. */
export function parseLatencies(log: string): Float64Array {
  const lines = log.split("\n").filter((line) => line !== "");
  return Float64Array.from(lines, (line) => Number(line.split("\t")[2]) / 1_000).sort();
}

/** Returns a PutRequest: key is field 1, value is field 2, both bytes. */
export function putRequest(key: string, value: string): Uint8Array {
  const encoder = new TextEncoder();
  const fields = [key, value].map((text, index) => {
    const bytes = encoder.encode(text);
    return [(index + 1) << 3 | 2, ...varint(bytes.length), ...bytes];
  });
  return Uint8Array.from(fields.flat());
}

/** Puts the five bytes of gRPC before a message: not compressed, and its length. */
export function grpcFrame(message: Uint8Array): Uint8Array {
  const frame = new Uint8Array(5 + message.length);
  new DataView(frame.buffer).setUint32(1, message.length);
  frame.set(message, 5);
  return frame;
}

/** Encodes a Protocol Buffers varint. */
export function varint(value: number): number[] {
  const bytes: number[] = [];
  let rest = value;
  for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push(rest % 128 + 128);
  return [...bytes, rest];
}
