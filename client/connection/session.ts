/**
 * The highest version that a client has seen. Each request carries it, so that no read falls behind it.
 *
 * A program must hear of the end of its session, after which reads may miss its writes.
 *
 * @module
 */
import { type AnkyloError, errorOf } from "../core/errors.ts";

/** The session of a client that has seen nothing. */
const noSession = "0".repeat(20);
/** For each refusal of a session, how it is left to a later call should nobody report it. */
const deferrals = new WeakMap<object, () => void>();

/** The session of one client. */
export class Session {
  version: string;
  /** Set if a session has ended, and no call has reported that yet. */
  #isLossUnreported = false;

  constructor(version: string = noSession) {
    this.version = version;
  }

  /** Notes a version that the client has seen. */
  saw(version: string | null): void {
    if (!version || version === this.version) return;
    // No site is known to have all that the client has seen.
    if (areOfTwoSites(version, this.version)) {
      this.version = version;
      this.#isLossUnreported = true;
    } else if (version > this.version) this.version = version;
  }

  /** Begins a new session, and returns the refusal of the old one for the program to hear of. */
  end(refusal: AnkyloError): AnkyloError {
    this.version = noSession;
    deferrals.set(refusal, () => this.#isLossUnreported = true);
    return refusal;
  }

  /** @throws {AnkyloError} `gone`, once, if a session has ended without the program's knowledge. */
  reportLoss(): void {
    if (!this.#isLossUnreported) return;
    this.#isLossUnreported = false;
    const detail = "The session has ended: the client has reached another site or a restored " +
      "cluster, which may lack its writes";
    const problem = { status: 410, code: "version_abandoned", detail, header: "Ankylo-Session" };
    throw this.end(errorOf(problem));
  }
}

/** Drops a failure that the program never sees. If it has ended the session, the next call reports that. */
export function ignoreFailure(error: unknown): undefined {
  deferrals.get(error as object)?.();
}

/** Tells whether two sessions name different sites, in their last four digits. */
function areOfTwoSites(one: string, other: string): boolean {
  const tag = one.slice(16);
  return tag !== "0000" && !other.endsWith(tag) && !other.endsWith("0000");
}
