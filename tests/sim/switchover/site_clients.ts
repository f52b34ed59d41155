/**
 * Real clients of simulated clusters. The node `east0` has the URL `http://east0`, and its etcd port is 2379.
 *
 * @module
 */
import { type Client, connect, type ConnectOptions } from "../../../client/mod.ts";
import {
  TokenNaming,
  type TokenNamingConfig,
} from "../../../server/requests/access/token_naming.ts";
import type { AccessToken } from "../../../server/config/credentials.ts";
import { type Random, silentLogger } from "../../../storage/env/mod.ts";
import type { SimMember } from "../../sharding/cluster/sim_members.ts";
import { type DoorParts, type HttpDoor, openDoor } from "../cluster/http_door.ts";
import { type EnterProcess, virtualHost } from "../cluster/virtual_host.ts";
import { dataDirectory } from "../node/single_node.ts";
import type { Site, Sites } from "./sites.ts";

/** The HTTP application of each node process. */
const applications = new WeakMap<SimMember, HttpDoor>();

/** Returns the URLs of all nodes of some clusters. */
export function urlsOf(...sites: readonly Site[]): string[] {
  return sites.flatMap(({ names }) => names.map((name) => `http://${name}`));
}

/** The root tokens and cluster secrets of a node. */
export interface SiteCredentials extends Pick<TokenNamingConfig, "secret" | "previousSecret"> {
  readonly tokens: readonly AccessToken[];
}

/** An application process and its network. */
export class SiteClients {
  /** Calls a function in the process. Clients must be created and used within it, also after an `await`. */
  readonly enter: EnterProcess;
  /** Decides whether the connection breaks after a node has handled a request. */
  losesResponse: (url: URL, init: RequestInit) => boolean = () => false;
  /** Is told of each complete response with status 200. */
  onSuccess?: (url: URL, init: RequestInit, body: Uint8Array) => void;
  /** Asked once per node process. Left out, the API is open. */
  credentialsOf?: (name: string) => SiteCredentials;
  readonly #sites: Sites;
  readonly #random: Random;

  constructor(sites: Sites, name = "clients") {
    this.#sites = sites;
    this.#random = sites.random.fork(name);
    this.enter = virtualHost(sites.clock, this.#random);
  }

  connect(urls: readonly string[], options: ConnectOptions = {}): Client {
    const defaults = { fetch: this.fetch, plaintextTokens: true, onWarning() {} };
    return this.enter(() => connect(urls, { ...defaults, ...options }));
  }

  /** Takes a millisecond each way. A node that is down refuses connections, and one that dies resets them. */
  readonly fetch: typeof fetch = async (input, init = {}) => {
    const { clock, all } = this.#sites;
    const { signal, method, body } = init;
    const url = new URL(String(input));
    const headers = new Headers(init.headers);
    await clock.sleep(1);
    signal?.throwIfAborted();
    const site = all.find(({ members }) => members.has(url.hostname));
    const member = site?.members.get(url.hostname);
    if (!site?.isReachable || member === undefined) throw new TypeError("Connection refused");
    // They serve forwarded requests.
    for (const other of site.members.values()) this.#applicationOf(other);
    const socket = new Socket(site, member, signal);
    if (site.isPaused(member.name)) await socket.receive(site.running(member.name));
    const target = `http://localhost:${url.port || 80}${url.pathname}${url.search}`;
    const request = new Request(target, { method, headers, body, signal: socket.closedByClient });
    const response = await socket.receive(Promise.resolve(this.#applicationOf(member)(request)));
    const isStream = /event-stream|ndjson/.test(response.headers.get("content-type") ?? "");
    if (isStream && response.body) return new Response(socket.stream(response.body), response);
    const bytes = await socket.receive(response.bytes());
    await socket.receive(clock.sleep(1));
    socket.release();
    if (response.status === 200) this.onSuccess?.(url, init, bytes);
    if (this.losesResponse(url, init)) throw new TypeError("Connection reset");
    return new Response(bytes.length === 0 ? null : bytes, response);
  };

  #applicationOf(member: SimMember): HttpDoor {
    const application = applications.get(member) ?? openDoor({
      ...this.credentialsOf && namedTokens(member, this.credentialsOf(member.name)),
      node: member.node,
      nodeName: member.name,
      clock: member.clock,
      random: this.#random,
      logger: silentLogger,
      readPolicy: "local",
      closing: new AbortController().signal,
      onFatal: (error) => member.fatal.push(error),
    });
    applications.set(member, application);
    return application;
  }
}

function namedTokens(
  { node, clock, disk }: SimMember,
  { tokens, ...secrets }: SiteCredentials,
): Pick<DoorParts, "tokens" | "followTokens"> {
  let renew = (_: readonly AccessToken[]): void => {};
  const onChange = (): void => renew(naming.name(tokens));
  const host = { node, clock, disk, dataDirectory, logger: silentLogger };
  const naming = new TokenNaming({ ...host, ...secrets, onChange });
  return { tokens: naming.name(tokens), followTokens: (replace) => void (renew = replace) };
}

/** The connection of one request. It breaks when the client aborts or the node dies. */
class Socket {
  readonly release: () => void;
  readonly #closing = new AbortController();
  #failure: unknown;
  #reject: (error: unknown) => void = () => {};

  constructor(site: Site, member: SimMember, signal: AbortSignal | null | undefined) {
    const fail = (error: unknown): void => {
      this.release();
      this.#reject(this.#failure = error);
    };
    const onKill = (killed: SimMember): void => {
      if (killed === member) fail(new TypeError("Connection reset"));
    };
    const onAbort = (): void => {
      fail(signal?.reason);
      this.#closing.abort();
    };
    site.onKill.add(onKill);
    signal?.addEventListener("abort", onAbort);
    this.release = () => {
      site.onKill.delete(onKill);
      signal?.removeEventListener("abort", onAbort);
    };
  }

  get closedByClient(): AbortSignal {
    return this.#closing.signal;
  }

  receive<Data>(data: Promise<Data>): Promise<Data> {
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      if (this.#failure !== undefined) reject(this.#failure);
      data.then(resolve, reject);
    });
  }

  stream(body: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
    const reader = body.getReader();
    this.closedByClient.addEventListener("abort", () => void reader.cancel().catch(() => {}));
    return new ReadableStream(
      {
        pull: async (controller) => {
          const { done, value } = await this.receive(reader.read());
          if (!done) return controller.enqueue(value);
          this.release();
          controller.close();
        },
        cancel: () => {
          this.release();
          if (this.#failure === undefined) this.#closing.abort();
        },
      },
      { highWaterMark: 0 },
    );
  }
}
