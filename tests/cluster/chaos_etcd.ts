/**
 * Chaos clients of etcd's API, over gRPC and the JSON gateway. They use the registers of `chaos_clients.ts`, so the
 * operations of both APIs are checked as one history.
 *
 * @module
 */
import { framed, frameHeadSizeBytes, frameSizeOf } from "../../server/api/etcd/call.ts";
import { Grpc } from "../../server/api/etcd/errors.ts";
import { decodeMessage, encodeMessage, messageJson } from "../../server/api/etcd/messages.ts";
import { compareFields, CompareResult, type KeyValue } from "../../server/api/etcd/requests.ts";
import {
  anyRegister,
  type ChaosNotes,
  type ChaosStage,
  type RegisterEvent,
  requestMsMax,
  sleep,
  type Step,
  unpooled,
} from "./chaos_clients.ts";

/** The two protocols of the etcd port. */
export type Transport = "gRPC" | "JSON";

interface Responses {
  readonly Range: { readonly kvs: readonly KeyValue[] };
  readonly Put: object;
  readonly DeleteRange: object;
  readonly Txn: {
    readonly succeeded: boolean;
    readonly responses: readonly { readonly responseRange: Responses["Range"] }[];
  };
}

interface Call<Method extends keyof Responses> {
  readonly transport: Transport;
  readonly method: Method;
  readonly fields: object;
}

/** A gRPC status, with the response if it is OK. It has no code if no complete answer arrived. */
interface Reply<Response> {
  readonly code?: number;
  readonly message: string;
  readonly response?: Response;
}

/** The errors that promise that a request had no effect. After any other, a write may have been applied. */
const refusals: readonly string[] = [
  "etcdserver: no leader",
  "etcdserver: too many requests",
  "etcdserver: mvcc: database space exceeded",
  "the node is starting",
];
/** No fault explains these codes, because all requests are valid. */
const wrongCodes: readonly (number | undefined)[] = [
  Grpc.invalidArgument,
  Grpc.permissionDenied,
  Grpc.unimplemented,
  Grpc.internal,
  Grpc.unauthenticated,
];

const http2 = { http1: false, http2: true };
const pooledHttp2 = Deno.createHttpClient(http2);
/** Like `unpooled`, it keeps `fetch` from sending a write twice. */
const unpooledHttp2 = Deno.createHttpClient({ ...http2, poolMaxIdlePerHost: 0 });

const bytesOf = (text: string) => new TextEncoder().encode(text);
const textOf = (entry?: KeyValue) => entry && new TextDecoder().decode(entry.value);

/** Returns a workload that reads, writes, compares and swaps, or deletes a register. */
export function etcdRegisterWorkload(
  transport: Transport,
): (stage: ChaosStage, step: Step) => Promise<void> {
  return async (stage, { client, count }) => {
    const register = new Register(stage, { transport, client, key: anyRegister(stage) });
    const choice = stage.random.below(10);
    const value = `${client}.${count}`;
    if (choice < 3) await register.read();
    else if (choice < 5) await register.write(value);
    else if (choice < 9) await register.swap(choice < 7 ? "modRevision" : "value", value);
    else await register.delete();
  };
}

/** Returns the transports and methods of which no call has succeeded. */
export function unusedEtcdParts({ etcdCalls }: ChaosNotes): string[] {
  const used = [...etcdCalls.keys()].filter((name) => name.endsWith(": OK"))
    .flatMap((name) => name.split(/[ :]/));
  return ["gRPC", "JSON", "Range", "Put", "Txn", "DeleteRange"]
    .filter((part) => !used.includes(part));
}

/** One client's access to a register. It adds each operation to the history. */
export class Register {
  readonly #stage: ChaosStage;
  readonly #transport: Transport;
  readonly #names: Pick<RegisterEvent, "client" | "key">;
  readonly #key: Uint8Array;

  constructor(
    stage: ChaosStage,
    { transport, ...names }: Pick<RegisterEvent, "client" | "key"> & { transport: Transport },
  ) {
    this.#stage = stage;
    this.#transport = transport;
    this.#names = names;
    this.#key = bytesOf(names.key);
  }

  async read(): Promise<KeyValue | undefined> {
    const { response, record } = await this.#call("Range", { key: this.#key });
    const entry = response?.kvs.at(0);
    if (response !== undefined) record({ kind: "read", value: textOf(entry) });
    return entry;
  }

  async write(value: string): Promise<void> {
    const { record } = await this.#call("Put", { key: this.#key, value: bytesOf(value) });
    record({ kind: "write", value });
  }

  async delete(): Promise<void> {
    const { record } = await this.#call("DeleteRange", { key: this.#key });
    record({ kind: "delete" });
  }

  /** Values are unique, so a compare of the revision means the same as one of the value. */
  async swap(field: "modRevision" | "value", to: string): Promise<void> {
    const found = await this.read();
    const from = textOf(found);
    if (found === undefined || from === undefined) return;
    const key = this.#key;
    const target = compareFields.indexOf(field);
    const { response, record } = await this.#call("Txn", {
      compare: [{ key, result: CompareResult.equal, target, [field]: found[field] }],
      success: [{ requestPut: { key, value: bytesOf(to) } }],
      failure: [{ requestRange: { key } }],
    });
    if (response?.succeeded !== false) return record({ kind: "cas", from, to });
    const value = textOf(response.responses[0].responseRange.kvs.at(0));
    record({ kind: "read", value });
    if (value !== from) return;
    const wrong = `A compare of the ${field} of ${this.#names.key} failed, but it is still ${from}`;
    this.#stage.notes.wrongs.push(["etcd", wrong]);
  }

  /** @returns The response, if any, and a function that records an operation with the call's outcome and times. */
  async #call<Method extends keyof Responses>(method: Method, fields: object): Promise<{
    readonly response?: Responses[Method];
    record(operation: RegisterEvent["operation"]): void;
  }> {
    const { notes } = this.#stage;
    const transport = this.#transport;
    const startMs = performance.now();
    const { code, message, response } = await send(this.#stage, { transport, method, fields });
    const outcome = code === 0 ? "done" : refusals.includes(message) ? "refused" : "unknown";
    const endMs = outcome === "unknown" ? Infinity : performance.now();
    const hasFixedText = !code || outcome === "refused" || message.startsWith("etcdserver:");
    const result = hasFixedText ? message : `code ${code}`;
    const name = `${transport} ${method}: ${result}`;
    notes.etcdCalls.set(name, (notes.etcdCalls.get(name) ?? 0) + 1);
    if (wrongCodes.includes(code)) notes.wrongs.push(["etcd", `${name} (${message})`]);
    // A node that refuses at once would get most of the requests.
    if (outcome !== "done") await sleep(100);
    return {
      response,
      record: (operation) =>
        void notes.registers.push({ ...this.#names, operation, outcome, startMs, endMs }),
    };
  }
}

/** Sends one call to a random node. */
async function send<Method extends keyof Responses>(
  stage: ChaosStage,
  { transport, method, fields }: Call<Method>,
): Promise<Reply<Responses[Method]>> {
  const nodes = stage.nodes();
  const node = nodes[stage.random.below(nodes.length)];
  const token = stage.token ?? node.setting.token;
  const isJson = transport === "JSON";
  const path = isJson ? `/v3/kv/${method.toLowerCase()}` : `/etcdserverpb.KV/${method}`;
  const [reader, writer] = isJson ? [undefined, unpooled] : [pooledHttp2, unpooledHttp2];
  const request = `${method}Request` as const;
  const body = isJson ? messageJson(request, fields) : framed([encodeMessage(request, fields)]);
  let answer: Response;
  let bytes: Uint8Array;
  try {
    answer = await fetch(node.etcdUrl + path, {
      method: "POST",
      body,
      headers: {
        "content-type": isJson ? "application/json" : "application/grpc",
        "grpc-timeout": "4S",
        ...token && { [isJson ? "authorization" : "token"]: token },
      },
      signal: AbortSignal.timeout(requestMsMax),
      client: method === "Range" ? reader : writer,
    });
    bytes = await answer.bytes();
  } catch {
    return { message: "no answer" };
  }
  const { headers } = answer;
  if (headers.has("grpc-status")) {
    const message = decodeURIComponent(headers.get("grpc-message") ?? "");
    return { code: Number(headers.get("grpc-status")), message };
  }
  // `fetch` hides the trailers, so only a complete message shows that a gRPC call has succeeded.
  if (isJson ? bytes.length === 0 : frameSizeOf(bytes) !== bytes.length) {
    return { message: "no answer" };
  }
  if (!answer.ok) return JSON.parse(new TextDecoder().decode(bytes));
  const encoded = bytes.subarray(isJson ? 0 : frameHeadSizeBytes);
  return { code: 0, message: "OK", response: decodeMessage(`${method}Response`, encoded, isJson) };
}
