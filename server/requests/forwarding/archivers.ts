/**
 * The way to the archivers: each archive has one node that works for it, and that one answers for it.
 *
 * @module
 */
import { ignore } from "../../../storage/env/mod.ts";
import type { ArchiveState } from "../../node/mod.ts";
import type { AppContext } from "../context/context.ts";
import { RequestError } from "../../formats/errors.ts";
import { checkRole } from "../../formats/roles.ts";
import type { MainExchange } from "../exchange/exchange.ts";
import { forwardedHeader } from "./passed_requests.ts";
import type { Proxy } from "./proxy.ts";

/** Time that is left for the answer where no node has become the archiver. */
const graceMs = 1_000;

/** Finds the archivers, and passes requests on to them. */
export class Archivers {
  readonly #proxy: Proxy;

  constructor(proxy: Proxy) {
    this.#proxy = proxy;
  }

  /**
   * Answers on the archiver: here, or by passing the request on.
   *
   * @param target The URL of the archive; it may be left out if there is only one.
   * @throws {RequestError} `not_found`, `invalid_request`, `no_leader`.
   */
  async answer(
    exchange: MainExchange,
    target: string | undefined,
    answer: (archive: ArchiveState) => Response | Promise<Response>,
  ): Promise<Response> {
    const { context } = exchange;
    checkRole(exchange, "forPrimary");
    // Right after a start nobody has the place yet.
    await context.node.archives.claimed({ deadlineMs: exchange.deadlineMs - graceMs });
    const archive = chosen(context, target);
    if (isHere(context, archive)) return await answer(archive);
    const name = archiverOf(context, archive) ?? "a removed node";
    const passed = await this.#proxy.forwardTo(name, exchange);
    if (passed !== undefined) return passed;
    const found = `${name}, the archiver for ${archive.target}, is unreachable`;
    throw new RequestError(
      "no_leader",
      `Cannot serve the request: ${found}; another node will take over soon`,
    );
  }

  /**
   * Gathers what all archivers answer to a request.
   *
   * @param own Returns the part of this node.
   * @param part Reads the part of another node from its answer.
   */
  async gather<Part>(
    exchange: MainExchange,
    own: (archive: ArchiveState) => Part,
    part: (answer: Record<string, unknown>) => readonly Part[],
  ): Promise<readonly Part[]> {
    const { context } = exchange;
    const states = context.node.archives.states();
    const parts = states.filter((archive) => isHere(context, archive)).map(own);
    if (exchange.header(forwardedHeader) !== null) return parts;
    const others = states.filter((archive) => !isHere(context, archive))
      .flatMap((archive) => archiverOf(context, archive) ?? []);
    const answers = await Promise.all([...new Set(others)].map(async (name) => {
      // The caller shows that nobody has answered for the archive.
      const answer = await this.#proxy.forwardTo(name, exchange).catch(ignore(RequestError));
      return answer?.ok ? part(await answer.json()) : [];
    }));
    return [...parts, ...answers.flat()];
  }
}

/** Returns the name of the node that works for an archive; `undefined` if it is no member any more. */
export function archiverOf({ cluster }: AppContext, archive: ArchiveState): string | undefined {
  return cluster.members().find(({ nodeId }) => nodeId === archive.archiverId)?.name;
}

function isHere({ node }: AppContext, { target }: ArchiveState): boolean {
  return node.archives.status(target) !== undefined;
}

function chosen({ node }: AppContext, target: string | undefined): ArchiveState {
  const states = node.archives.states();
  const names = states.map((archive) => archive.target).join(", ");
  if (target !== undefined) {
    const found = states.find((archive) => archive.target === target);
    if (found !== undefined) return found;
    const known = names === "" ? "none is configured" : `the cluster has ${names}`;
    throw new RequestError("not_found", `Cannot find the archive ${target}: ${known}`);
  }
  if (states.length === 1) return states[0];
  if (states.length > 1) {
    const message = `Cannot choose an archive: there are several; set target to one of ${names}`;
    throw new RequestError("invalid_request", message, { parameter: "target" });
  }
  const advice = "start the data nodes with --archive URL";
  throw new RequestError("not_found", `Cannot find an archive: the cluster has none; ${advice}`);
}
