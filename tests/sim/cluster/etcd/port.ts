/**
 * Connects simulated clients to the real handlers of the etcd port. No other file of the simulator imports them.
 *
 * Messages are plain data here: strings for bytes, and numbers for 64-bit integers.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import {
  decodeMessage,
  encodeMessage,
  messageJson,
  type MessageName,
} from "../../../../server/api/etcd/messages.ts";
import { etcdHandler } from "../../../../server/api/etcd/service.ts";
import type { RequestServer } from "../../../../server/requests/pipeline/request_server.ts";

/** Serves the requests of one node. */
export type Port = (request: Request) => Response | Promise<Response>;

/** A gRPC status other than OK. */
export interface Failure {
  readonly code: number;
  readonly message: string;
}

/** The outcome of a call. */
export type Reply<Body> =
  | { readonly body: Body; readonly failure?: undefined }
  | { readonly body?: undefined; readonly failure: Failure };

/** A call with one message in each direction. */
export interface UnaryCall {
  readonly method: keyof typeof methods;
  readonly request: object;
  /** Selects gRPC instead of the JSON gateway. Only gRPC has the shortcuts for one key. */
  readonly isGrpc?: boolean;
}

/** The client's end of a Watch call. */
export interface WatchCall {
  /** Resolves when the call ends or breaks. */
  readonly ended: Promise<void>;
  send(request: object): void;
  cancel(): void;
}

/** The outcome of a call whose connection broke. */
export const noResponse: Reply<never> = { failure: { code: 14, message: "no response" } };

/** The deadline of a unary call. */
export const callMs = 1_500;

const origin = "http://localhost:2379/";
const frameHeadSizeBytes = 5;
const enumerations: ReadonlySet<string> = new Set([
  "sortOrder",
  "sortTarget",
  "result",
  "target",
  "filters",
]);

/** The gateway's path, the request and the response of each method. */
const methods = {
  "KV/Range": ["kv/range", "RangeRequest", "RangeResponse"],
  "KV/Put": ["kv/put", "PutRequest", "PutResponse"],
  "KV/DeleteRange": ["kv/deleterange", "DeleteRangeRequest", "DeleteRangeResponse"],
  "KV/Txn": ["kv/txn", "TxnRequest", "TxnResponse"],
  "Lease/LeaseGrant": ["lease/grant", "LeaseGrantRequest", "LeaseResponse"],
  "Lease/LeaseRevoke": ["lease/revoke", "LeaseRequest", "HeaderResponse"],
  "Lease/LeaseKeepAlive": ["lease/keepalive", "LeaseRequest", "LeaseResponse"],
  "Lease/LeaseTimeToLive": [
    "lease/timetolive",
    "LeaseTimeToLiveRequest",
    "LeaseTimeToLiveResponse",
  ],
  "Lease/LeaseLeases": ["lease/leases", "Empty", "LeaseLeasesResponse"],
} as const;

/** Adds the etcd port to the HTTP API of a node. */
export function withEtcdPort(server: RequestServer, api: Port): Port {
  let etcd: Port | undefined;
  return (request) =>
    request.url.startsWith(origin) ? (etcd ??= etcdHandler(server))(request) : api(request);
}

/** Makes a call. It never settles if its node dies. */
export async function callPort<Body>(
  port: Port,
  { method, request, isGrpc = false }: UnaryCall,
): Promise<Reply<Body>> {
  const [path, requestName, responseName] = methods[method];
  const fields = toWire(request) as object;
  const sent = new Request(origin + (isGrpc ? `etcdserverpb.${method}` : `v3/${path}`), {
    method: "POST",
    headers: headersOf(isGrpc, { "grpc-timeout": `${callMs}m` }),
    body: isGrpc ? frameOf(encodeMessage(requestName, fields)) : messageJson(requestName, fields),
  });
  let response: Response;
  let bytes: Buffer;
  try {
    response = await port(sent);
    bytes = Buffer.from(await response.arrayBuffer());
  } catch {
    return noResponse;
  }
  if (!response.ok) return { failure: JSON.parse(bytes.toString()) };
  if (!isGrpc) {
    const text = bytes.toString();
    return isStreamError(text) ? noResponse : { body: fromJson<Body>(responseName, text) };
  }
  const code = Number(response.headers.get("grpc-status"));
  const message = decodeURIComponent(response.headers.get("grpc-message") ?? "");
  if (code !== 0) return { failure: { code, message } };
  return {
    body: toPlain(decodeMessage(responseName, bytes.subarray(frameHeadSizeBytes), false)) as Body,
  };
}

/** Opens a Watch call. `receive` gets no message after the cancellation. */
export function openWatch<Message>(
  port: Port,
  receive: (message: Message) => void,
  { requiresLeader = false } = {},
): WatchCall {
  const { readable: body, writable } = new TransformStream<Uint8Array>();
  const writer = writable.getWriter();
  const headers = headersOf(false, { hasleader: String(requiresLeader) });
  const cancelled = Promise.withResolvers<void>();
  let isCancelled = false;
  const read = async (): Promise<void> => {
    const request = new Request(`${origin}v3/watch`, { method: "POST", headers, body });
    const response = await Promise.resolve(port(request)).catch(() => undefined);
    const reader = response?.ok ? response.body?.getReader() : undefined;
    cancelled.promise.then(() => reader?.cancel()).catch(() => {});
    for (let rest = "";;) {
      const chunk = await reader?.read().catch(() => undefined);
      if (chunk?.value === undefined || isCancelled) return;
      const lines = (rest + Buffer.from(chunk.value).toString()).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) {
        if (isStreamError(line)) return;
        receive(fromJson("WatchResponse", line));
      }
    }
  };
  return {
    ended: read(),
    send(request) {
      writer.write(Buffer.from(messageJson("WatchRequest", toWire(request) as object))).catch(
        () => {},
      );
    },
    cancel() {
      isCancelled = true;
      cancelled.resolve();
    },
  };
}

/** A generated request ID would make the logs of two runs differ. */
function headersOf(isGrpc: boolean, more: Record<string, string>): Record<string, string> {
  return {
    "content-type": isGrpc ? "application/grpc" : "application/json",
    "x-request-id": "etcd",
    ...more,
  };
}

function frameOf(message: Uint8Array): Uint8Array<ArrayBuffer> {
  const frame = Buffer.concat([Buffer.alloc(frameHeadSizeBytes), message]);
  frame.writeUInt32BE(message.length, 1);
  return frame;
}

/** A stream may end with an error in place of a message. */
function isStreamError(text: string): boolean {
  return text.startsWith('{"error"');
}

/** The gateway wraps each message of a stream in `result`. */
function fromJson<Message>(name: MessageName, text: string): Message {
  const json = JSON.parse(text);
  return toPlain(
    decodeMessage(name, Buffer.from(JSON.stringify(json.result ?? json)), true),
  ) as Message;
}

function toWire(value: unknown): unknown {
  if (typeof value === "string") return Buffer.from(value, "latin1");
  return typeof value === "number" ? BigInt(value) : mapFields(value, toWire);
}

function toPlain(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString("latin1");
  return typeof value === "bigint" ? Number(value) : mapFields(value, toPlain);
}

function mapFields(value: unknown, convert: (value: unknown) => unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(convert);
  return Object.fromEntries(
    Object.entries(value).filter(([name]) => name !== "$typeName")
      .map(([name, field]) => [name, enumerations.has(name) ? field : convert(field)]),
  );
}
