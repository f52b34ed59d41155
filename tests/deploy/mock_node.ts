/**
 * A stand-in for a node, whose health a test controls. Real nodes cannot be kept slow or leaderless on demand.
 *
 * As a program it takes a host and a directory with the files `cert` and `key`. It serves TLS on port 4512, and takes
 * its condition from a `POST` to port 4513.
 *
 * @module
 */

/** `unready` is a node in an election or without peers. A `silent` one answers no health check. */
export type Condition = "leader" | "follower" | "unready" | "silent";

/** A node with health checks, a key that answers with the node's name, and `/held`. */
export class MockNode implements AsyncDisposable {
  readonly name: string;
  /** Health checks since the condition was set, by path. */
  readonly probeCounts: Record<string, number> = {};
  /** Requests to `/held` that have arrived. */
  heldCount = 0;
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  readonly #released = Promise.withResolvers<void>();
  #changed = Promise.withResolvers<void>();
  #condition: Condition = "follower";
  #stopped: Promise<void> | undefined;

  constructor(name: string, options: Deno.ServeTcpOptions & Partial<Deno.TlsCertifiedKeyPem> = {}) {
    this.name = name;
    this.#server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen() {}, ...options },
      (request) => this.#answer(new URL(request.url).pathname),
    );
  }

  get url(): string {
    return `http://127.0.0.1:${this.#server.addr.port}`;
  }

  become(condition: Condition): void {
    this.#condition = condition;
    for (const path in this.probeCounts) this.probeCounts[path] = 0;
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }

  /** Answers the requests to `/held`. */
  release(): void {
    this.#released.resolve();
  }

  /** Closes the port, and lets running requests finish. */
  stop(): Promise<void> {
    return this.#stopped ??= this.#server.shutdown();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.become("unready");
    this.release();
    await this.stop();
  }

  async #answer(path: string): Promise<Response> {
    if (path === "/held") {
      this.heldCount++;
      await this.#released.promise;
    }
    if (path === "/held" || path.startsWith("/v1/")) return new Response(this.name);
    this.probeCounts[path] = (this.probeCounts[path] ?? 0) + 1;
    while (this.#condition === "silent") await this.#changed.promise;
    const isYes = path === "/livez" ||
      (path === "/leader" ? this.#condition === "leader" : this.#condition !== "unready");
    return new Response(null, { status: isYes ? 200 : 503 });
  }
}

if (import.meta.main) {
  const [hostname, folder] = Deno.args;
  const [cert, key] = ["cert", "key"].map((name) => Deno.readTextFileSync(`${folder}/${name}`));
  const node = new MockNode(hostname, { hostname, port: 4_512, cert, key });
  Deno.serve({ hostname, port: 4_513, onListen() {} }, async (request) => {
    if (request.method === "POST") node.become(await request.text() as Condition);
    return Response.json(node.probeCounts);
  });
}
