/**
 * The etcd interface of the growth benchmark, over gRPC. Keys and values are given as text.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import {
  decodeMessage,
  encodeMessage,
  type MessageName,
} from "../../../server/api/etcd/messages.ts";
import type { Json } from "../../conformance/caller.ts";
import { GrpcConnection } from "../grpc_connection.ts";

const methods = {
  "KV/Range": ["RangeRequest", "RangeResponse"],
  "KV/Put": ["PutRequest", "PutResponse"],
  "KV/DeleteRange": ["DeleteRangeRequest", "DeleteRangeResponse"],
  "KV/Txn": ["TxnRequest", "TxnResponse"],
  "KV/Compact": ["CompactionRequest", "HeaderResponse"],
  "Watch/Watch": ["WatchRequest", "WatchResponse"],
  "Lease/LeaseGrant": ["LeaseGrantRequest", "LeaseResponse"],
  "Lease/LeaseKeepAlive": ["LeaseRequest", "LeaseResponse"],
  "Lease/LeaseTimeToLive": ["LeaseTimeToLiveRequest", "LeaseTimeToLiveResponse"],
  "Lease/LeaseLeases": ["Empty", "LeaseLeasesResponse"],
  "Lease/LeaseRevoke": ["LeaseRequest", "HeaderResponse"],
  "v3lockpb.Lock/Lock": ["LockRequest", "LockResponse"],
  "v3lockpb.Lock/Unlock": ["UnlockRequest", "HeaderResponse"],
  "v3electionpb.Election/Campaign": ["CampaignRequest", "CampaignResponse"],
  "v3electionpb.Election/Proclaim": ["ProclaimRequest", "HeaderResponse"],
  "v3electionpb.Election/Leader": ["LeaderRequest", "LeaderResponse"],
  "v3electionpb.Election/Resign": ["ResignRequest", "HeaderResponse"],
} as const satisfies Record<string, readonly [MessageName, MessageName]>;

type Method = keyof typeof methods;

export class Etcd {
  readonly #connection: GrpcConnection;

  constructor(port: number) {
    this.#connection = new GrpcConnection(port);
  }

  async call(method: Method, request: object): Promise<Json> {
    const [from, to] = methods[method];
    const response = await this.#connection.call(method, encodeMessage(from, withBytes(request)));
    return decodeMessage(to, response, false);
  }

  /** Sends requests on one stream, and reads its responses until `isLast` accepts one. */
  async stream(
    method: Method,
    requests: readonly object[],
    isLast: (response: Json) => boolean,
  ): Promise<void> {
    const [from, to] = methods[method];
    const ended = new Error("The stream has delivered its last response");
    const encoded = requests.map((request) => encodeMessage(from, withBytes(request)));
    await this.#connection.stream(method, encoded, (message) => {
      if (isLast(decodeMessage(to, message, false))) throw ended;
    }).catch((error) => error === ended || Promise.reject(error));
  }

  /** Returns the first events of a watch. */
  async watch(createRequest: object, count: number): Promise<Json[]> {
    const all: Json[] = [];
    await this.stream("Watch/Watch", [{ createRequest }], ({ events, canceled }) => {
      for (const event of events) all.push(event);
      return canceled || all.length >= count;
    });
    return all;
  }

  /** Returns the bounds of a prefix that ends with a slash. */
  span(prefix: string): { key: string; rangeEnd: string } {
    return { key: prefix, rangeEnd: `${prefix.slice(0, -1)}0` };
  }

  text(bytes: Uint8Array): string {
    return decoder.decode(bytes);
  }
}

const decoder = new TextDecoder();

function withBytes(value: Json): Json {
  if (typeof value === "string") return Buffer.from(value);
  if (Array.isArray(value)) return value.map(withBytes);
  if (typeof value !== "object" || value instanceof Uint8Array) return value;
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, withBytes(one)]));
}
