/**
 * An application process with a real client of each linked cluster, over connections that sometimes break.
 *
 * @module
 */
import { AnkyloError, type Client, connect, type ErrorCode } from "../../../client/mod.ts";
import { HttpConnections } from "../cluster/http_door.ts";
import { type EnterProcess, virtualHost } from "../cluster/virtual_host.ts";
import { drawOne } from "../configuration/configuration.ts";
import { SimClock } from "../time/sim_clock.ts";
import type { Site } from "./site.ts";
import { pause, type World } from "./world.ts";

/** One of this many connections breaks. */
const breakShare = 12;

/** See the module. */
export class Application {
  readonly #world: World;
  readonly #enter: EnterProcess;
  readonly #connections: HttpConnections;
  readonly #clients = new Map<Site, Client>();

  constructor(world: World, name: string) {
    const random = world.random.fork(name);
    this.#world = world;
    this.#enter = virtualHost(new SimClock(world.scheduler), random);
    this.#connections = new HttpConnections(world.scheduler, random, breakShare);
  }

  /** Returns the result of a call, or undefined if it fails because of an outage or with an expected code. */
  async call<Result>(
    site: Site,
    call: (db: Client) => Promise<Result>,
    expected: readonly ErrorCode[] = [],
  ): Promise<Result | undefined> {
    try {
      return await this.#enter(() => call(this.#clientOf(site)));
    } catch (error) {
      const isExpected = error instanceof AnkyloError &&
        ["unavailable", "unknown", ...expected].includes(error.code);
      if (!isExpected) {
        this.#world.wrongs.push(`${call} fails in ${site.name}: ${Deno.inspect(error)}`);
      }
      await pause(this.#world, 50);
      return undefined;
    }
  }

  /** Returns a `fetch` that sends each request to any node of a cluster, as a load balancer does. */
  fetchOf(site: Site): typeof fetch {
    return async (input, { method = "GET", headers, body } = {}) => {
      const { pathname, search } = new URL(String(input));
      const doors = site.members.flatMap(({ door }) => door ?? []);
      if (doors.length === 0) throw new TypeError("Connection refused");
      const answer = await this.#connections.send(drawOne(this.#world.random, doors), {
        method,
        target: pathname + search,
        headers: Object.fromEntries(new Headers(headers)),
        body: body instanceof Uint8Array ? new TextDecoder().decode(body) : body?.toString(),
      });
      if (typeof answer !== "object") throw new TypeError("Connection reset");
      return new Response(answer.text || null, answer);
    };
  }

  /** Returns a further client of this process. */
  connect(url: string, options: { fetch: typeof fetch; session?: string }): Client {
    return connect(url, { ...options, timeout: "2s", routing: false, onWarning() {} });
  }

  #clientOf(site: Site): Client {
    const db = this.#clients.get(site) ??
      this.connect(`http://${site.name}`, { fetch: this.fetchOf(site) });
    this.#clients.set(site, db);
    return db;
  }
}
