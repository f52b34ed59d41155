/**
 * One call of etcd's API, over gRPC or the JSON gateway: its framing, deadline, errors and response header.
 *
 * @module
 */
import { hash } from "node:crypto";
import { ignoring } from "../../../storage/env/mod.ts";
import { smallBodyBytes } from "../../requests/admission/controller.ts";
import type { AppContext } from "../../requests/context/context.ts";
import type { Exchange, MainExchange } from "../../requests/exchange/exchange.ts";
import type { Route } from "../../requests/exchange/route.ts";
import type { HeaderList } from "../../formats/direct_headers.ts";
import { responseTo } from "../../formats/direct_request.ts";
import { type ProblemBody, RequestError } from "../../formats/errors.ts";
import { timeoutMsMax } from "../../formats/limits.ts";
import { electionWaitMs } from "../../node/defaults.ts";
import { isTooComplex } from "./complexity.ts";
import { etcdError, gatewayStatusOf, Grpc, type Status, statusError, statusOf } from "./errors.ts";
import {
  decodeMessage,
  encodeMessage,
  messageJson,
  type MessageName,
  schemaOf,
} from "./messages.ts";

/** The shards whose leaders a method needs. */
export type LeaderNeed = "all" | "some";

/** A method of the API. */
export interface Method extends Pick<Route, "traits" | "workload" | "isNeverShed"> {
  /** `Service/Method`, after its package unless that is `etcdserverpb`. */
  readonly name: string;
  /** Its name in metrics; `etcd` and the method's name by default. */
  readonly operation?: string;
  /** `some` by default. */
  readonly needs?: LeaderNeed;
  /** Set if it may stay open indefinitely. It must then call `LeaderMonitor.guard` itself. */
  readonly lifetime?: "stream" | "wait";
  /** Its paths in the gateway, after the version. */
  readonly paths: readonly string[];
  /** Set if it needs no token. */
  readonly isOpen?: boolean;
  handle(call: Call): Response | Promise<Response>;
}

/** A gRPC message follows a flag byte and its length. */
export const frameHeadSizeBytes = 5;

/** The limit of requests that carry no values. */
export const smallRequestSizeBytesMax = 65_536;

/** The time for a call without `grpc-timeout`, and the longest for a write: its client may then try another node. */
export const callMsDefault = 10_000;

/** The content type of gRPC's responses. */
export const grpcType = "application/grpc";

const msByUnit: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
};
const emptyFrameHead = new Uint8Array(frameHeadSizeBytes);
const jsonType = "application/json";
const noUser: Status = [Grpc.invalidArgument, "etcdserver: user name is empty"];

/** Makes the response headers of one node. */
export class HeaderSource {
  readonly #context: AppContext;
  #clusterId: bigint | undefined;
  #encoded: { readonly revision: number; readonly bytes: Uint8Array } | undefined;
  /** etcd's revisions start at 1. */
  #revision = 1;

  constructor(context: AppContext) {
    this.#context = context;
  }

  /** Returns a header. Without a revision, it has the newest that this node has reported. */
  of(revision: number = this.#revision): object {
    const { clusterId, nodeId } = this.#context.cluster.identity;
    this.#clusterId ??= BigInt(`0x${hash("sha256", clusterId).slice(0, 16)}`);
    this.#revision = Math.max(this.#revision, revision);
    // Shards have terms of their own. Patroni distrusts a node whose term is lower than another's.
    return {
      clusterId: this.#clusterId,
      memberId: BigInt(nodeId),
      revision: BigInt(revision),
      raftTerm: 1n,
    };
  }

  /** Returns a response that has only a header, in protobuf. The watches of a commit share the bytes. */
  encodedFor(revision: number): Uint8Array {
    if (this.#encoded?.revision !== revision) {
      this.#encoded = {
        revision,
        bytes: encodeMessage("HeaderResponse", { header: this.of(revision) }),
      };
    }
    return this.#encoded.bytes;
  }
}

/** A request in the pipeline, as a method sees it. */
export class Call {
  readonly exchange: MainExchange;
  readonly headers: HeaderSource;
  /** True for the gateway. */
  readonly isJson: boolean;
  /** When the client gives up; `Infinity` without `grpc-timeout`. */
  readonly clientDeadlineMs: number;
  /** Set once `read` has returned. */
  message: object | undefined;
  messageSizeBytes = 0;
  /** Set if a transaction that needs a leader should go to another node instead of waiting here. */
  refusesWrites = false;

  constructor(exchange: MainExchange, headers: HeaderSource) {
    this.exchange = exchange;
    this.headers = headers;
    this.isJson = isGatewayPath(exchange.path);
    const timeout = exchange.header("grpc-timeout");
    const parts = timeout === null ? null : /^(\d{1,8})([HMSmun])$/.exec(timeout);
    const callMs = electionWaitMs(exchange.context.config, callMsDefault);
    const givenMs = parts === null ? callMs : Number(parts[1]) * msByUnit[parts[2]];
    const limitMs = exchange.isRead ? timeoutMsMax : callMs;
    exchange.deadlineMs = exchange.startedAtMs + Math.min(givenMs, limitMs);
    this.clientDeadlineMs = parts === null ? Infinity : exchange.startedAtMs + givenMs;
    exchange.hasDefaultTimeout = parts === null;
    exchange.resources.isPostedRead = exchange.isRead;
  }

  get requiresLeader(): boolean {
    return requiresLeader(this.exchange.headers);
  }

  get contentType(): string {
    return this.isJson ? jsonType : grpcType;
  }

  /**
   * Reads the only message of the request, and waits for admission.
   *
   * @param classify Selects the admission queue of a small message.
   * @throws {RequestError}
   */
  read<Message extends object>(
    name: MessageName,
    sizeBytesMax: number = smallRequestSizeBytesMax,
    classify?: (message: Message) => void,
  ): Message | Promise<Message> {
    const { isJson } = this;
    const decode = (body: Uint8Array): Message => {
      this.messageSizeBytes = body.length;
      if (isJson) return this.message = this.decode<Message>(name, body);
      if (frameSizeOf(body) === body.length) {
        return this.message = this.decode<Message>(name, body.subarray(frameHeadSizeBytes));
      }
      throw statusError("invalid_request", [Grpc.internal, "Expected exactly one gRPC message"]);
    };
    let classified: Message | undefined;
    this.exchange.resources.classify = classify && ((body): void => {
      // An invalid message fails after its admission.
      if (body.length <= smallBodyBytes) classified = ignoring(RequestError, () => decode(body));
      if (classified !== undefined) classify(classified);
    });
    const finish = (body: Uint8Array): Message => classified ?? decode(body);
    const body = this.exchange.resources.readBody({
      // Base64 takes a third more.
      sizeBytesMax: isJson ? Math.ceil(sizeBytesMax * 4 / 3) : sizeBytesMax,
      code: "request_too_large",
      isFramed: !isJson,
    });
    return body instanceof Promise ? body.then(finish) : finish(body);
  }

  /** Decodes a message without its frame. @throws {RequestError} */
  decode<Message>(name: MessageName, bytes: Uint8Array): Message {
    try {
      if (!isTooComplex(schemaOf(name), bytes, this.isJson)) {
        return decodeMessage(name, bytes, this.isJson);
      }
    } catch (error) {
      const code = this.isJson ? Grpc.invalidArgument : Grpc.internal;
      const cause = error instanceof Error ? error.message : String(error);
      throw statusError("invalid_request", [code, `Cannot decode ${name}: ${cause}`]);
    }
    throw etcdError("tooManyOperations");
  }

  /** Returns a response with one message. */
  answer(name: MessageName, fields: object): Response {
    const body = this.isJson ? messageJson(name, fields) : framedMessage(name, fields);
    return this.exchange.answer(200, this.contentType, body);
  }
}

/** Returns the size of the gRPC frame at the start of some bytes; undefined if its head is incomplete. @throws {RequestError} */
export function frameSizeOf(bytes: Uint8Array): number | undefined {
  if (bytes.length < frameHeadSizeBytes) return undefined;
  if (bytes[0] !== 0) {
    throw statusError("invalid_request", [Grpc.unimplemented, "Compression is not supported"]);
  }
  return frameHeadSizeBytes + bytes[1] * 2 ** 24 + (bytes[2] << 16 | bytes[3] << 8 | bytes[4]);
}

/** Returns the gRPC frame of a message. */
export function framedMessage(name: MessageName, fields: object): Uint8Array<ArrayBuffer> {
  return withLength(encodeMessage(name, fields, emptyFrameHead));
}

/** Returns the gRPC frame of a message in parts. */
export function framed(parts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  const sizeBytes = parts.reduce((sum, part) => sum + part.length, 0);
  const frame = new Uint8Array(frameHeadSizeBytes + sizeBytes);
  let at = frameHeadSizeBytes;
  for (const part of parts) {
    frame.set(part, at);
    at += part.length;
  }
  return withLength(frame);
}

/** Returns the `Authorization` that a request's token stands for. etcd's clients send it without a scheme. */
export function authorizationOf({ headers }: Request): string | null {
  const token = headers.get("token") || headers.get("authorization") ||
    headers.get("grpc-metadata-token");
  if (!token) return null;
  return /^bearer /i.test(token) ? token : `Bearer ${token}`;
}

/** Tells whether a certificate or `--etcd-default-token` may select the token of a call. */
export function needsNoPassword({ connection, context }: Exchange): boolean {
  return connection?.certifiedName !== undefined || context.config.etcdDefaultToken !== "";
}

/** Tells whether a client prefers an error, and another node, to waiting for a leader. */
export function requiresLeader(headers: Pick<Headers, "get">): boolean {
  return (headers.get("hasleader") ?? headers.get("grpc-metadata-hasleader")) === "true";
}

/** Returns the error for a method that Ankylo lacks. */
export function unimplemented(what: string, advice: string): RequestError {
  return new RequestError("not_found", `Ankylo does not implement ${what}; ${advice}`);
}

/** Returns an error with Ankylo's own HTTP status, which metrics and the audit log record. `toWireError` follows. */
export function answerProblem(exchange: Exchange, problem: ProblemBody): Response {
  const hasNoToken = problem.code === "unauthorized" && problem.grpcStatus === undefined &&
    authorizationOf(exchange.request) === null;
  // A client without a password would retry "invalid auth token" until its deadline.
  const tokenless: Status = needsNoPassword(exchange)
    ? [Grpc.permissionDenied, problem.detail]
    : noUser;
  const status = hasNoToken ? tokenless : statusOf(problem);
  const response = exchange.response.empty(problem.status);
  for (const field of statusFields(status, problem.detail)) response.headers.set(...field);
  return response;
}

/** Returns the headers or trailers that report a failure. */
export function statusFields([code, text]: Status, detail: string): HeaderList {
  const fields: HeaderList = [
    ["grpc-status", String(code)],
    ["grpc-message", percentEncoded(text)],
  ];
  // etcd's text may not name the cause, such as the key that is forbidden or the quota that is exceeded.
  if (text !== detail) fields.push(["ankylo-detail", percentEncoded(detail)]);
  return fields;
}

/** Converts a response of `answerProblem` to the form of the protocol. Returns any other unchanged. */
export function toWireError(response: Response, request: Request, path: string): Response {
  if (response.status === 200) return response;
  const headers = new Headers([...response.headers]);
  const code = Number(headers.get("grpc-status") ?? NaN);
  if (Number.isNaN(code)) return response;
  if (!isGatewayPath(path)) {
    headers.set("content-type", grpcType);
    return new Response(null, { headers });
  }
  const message = decodeURIComponent(headers.get("grpc-message") ?? "");
  headers.delete("grpc-status");
  headers.delete("grpc-message");
  headers.set("content-type", "application/json");
  const body = JSON.stringify({ error: message, code, message });
  const converted = responseTo(request, body, gatewayStatusOf(code));
  for (const [name, value] of headers) converted.headers.set(name, value);
  return converted;
}

/** The path of a gRPC method is `/package.Service/Method`. */
export function isGatewayPath(path: string): boolean {
  return !path.startsWith("/etcdserverpb.") && !/^\/\w+\.[\w.]+\/\w+$/.test(path);
}

function withLength(frame: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer> {
  const sizeBytes = frame.length - frameHeadSizeBytes;
  for (let at = 1; at < frameHeadSizeBytes; at++) frame[at] = sizeBytes >>> 8 * (4 - at);
  return frame;
}

function percentEncoded(text: string): string {
  return text.slice(0, 1_000).trim().toWellFormed().replace(/[^ -$&-~]+/g, encodeURIComponent);
}
