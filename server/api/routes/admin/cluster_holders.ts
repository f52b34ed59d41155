/**
 * The holders of old versions in the whole cluster. A snapshot pin is known only to the member that took it, but holds
 * back the watermark of all. Each data thread is a member.
 *
 * @module
 */
import type { Holder } from "../../../node/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { NodeQuestion } from "../../../requests/context/node_question.ts";

/** A holder. Only a snapshot pin has a node, and its ID is `MEMBER/NUMBER`. */
export interface ClusterHolder extends Holder {
  readonly node?: string;
}

/** The holders, oldest version first, and the members whose pins are not among them. */
export interface HolderList {
  readonly holders: readonly ClusterHolder[];
  readonly missingNodes: readonly string[];
}

const askMsMax = 2_000;
/** Time that is left for the response if a member is silent. */
const graceMs = 100;
const pinIdPattern = /^([A-Za-z0-9][A-Za-z0-9._-]*)\/(\d{1,15})$/;

/** Lists and releases the pins of any member, and answers the others. */
export class ClusterHolders {
  readonly #context: AppContext;
  readonly #pins: NodeQuestion<null, readonly Holder[]>;
  readonly #releases: NodeQuestion<{ readonly member: string; readonly id: string }, boolean>;

  constructor(context: AppContext) {
    const { cluster, config } = this.#context = context;
    this.#pins = new NodeQuestion(context, {
      kind: "pins",
      answer: () => cluster.holdsData ? context.database.holders().filter(isPin) : [],
    });
    this.#releases = new NodeQuestion(context, {
      kind: "release_pin",
      answer: ({ member, id }) =>
        member === config.nodeName && cluster.holdsData && context.database.releaseHolder(id),
    });
  }

  async list(deadlineMs: number = Infinity): Promise<HolderList> {
    const { cluster, database } = this.#context;
    const told = await this.#pins.ask(null, this.#endMs(deadlineMs));
    const members = new Map(cluster.members().map((member) => [member.name, member]));
    const pins = [...told].flatMap(([name, own]) =>
      own.map((pin) => ({
        ...pin,
        id: `${name}/${pin.id}`,
        node: members.get(name)?.machine ?? name,
      }))
    );
    const missing = this.#pins.missingFrom(told).flatMap((name) => {
      const { role, machine = name } = members.get(name) ?? {};
      return role === "witness" ? [] : machine;
    });
    // Retentions, archives and links are the same on all members.
    const shared = database.holders().filter((holder) => !isPin(holder));
    return { holders: mergedHolders([...pins, ...shared]), missingNodes: [...new Set(missing)] };
  }

  /**
   * Ends a pin. A bare number names one of this member.
   *
   * @returns `false` if no pin has the ID. @throws {RequestError} `refused` if its member is silent.
   */
  async release(pinId: string, deadlineMs: number): Promise<boolean> {
    const { config, database } = this.#context;
    const [, member = config.nodeName, id = pinId] = pinIdPattern.exec(pinId) ?? [];
    if (member === config.nodeName) return database.releaseHolder(id);
    const told = await this.#releases.ask({ member, id }, this.#endMs(deadlineMs));
    if (!this.#releases.missingFrom(told).includes(member)) return told.get(member) === true;
    throw new RequestError("refused", `Cannot release ${pinId}: ${member} does not respond`);
  }

  #endMs(deadlineMs: number): number {
    return Math.min(deadlineMs - graceMs, this.#context.clock.monotonicMs() + askMsMax);
  }
}

/** Sorts the holders. Each member has marked its own oldest one, but only the oldest of all holds back the watermark. */
export function mergedHolders(holders: readonly ClusterHolder[]): ClusterHolder[] {
  const sorted = holders.toSorted((left, right) => left.version - right.version);
  const oldest = sorted.find(({ kind, isHoldingBack }) => isHoldingBack && kind !== "retention");
  return sorted.map((holder) => ({
    ...holder,
    isHoldingBack: holder.kind === "retention"
      ? oldest === undefined
      : holder.isHoldingBack && holder.version === oldest?.version,
  }));
}

function isPin({ ageMs }: Holder): boolean {
  return ageMs !== undefined;
}
