/**
 * The barriers of the routes of links, and the text that explains a backlog.
 *
 * @module
 */
import type { AppContext } from "../../../requests/context/context.ts";
import type { BarrierOutcome, LinkView } from "../../../node/mod.ts";
import { RequestError, withTimes } from "../../../formats/errors.ts";
import { timeText } from "../../../formats/times.ts";

/** Time for which a check or a removal waits for the backlog. A peer of release 0.6.0 needs up to 11 s. */
export const drainMsMax = 15_000;
/** A link whose oldest unsent write is older than this does not keep up with the writes that continue. */
const removalLagMicrosMax = 1_000_000;

/** Says what keeps a barrier from passing, with the link's last error. */
export function backlogText({ lagging, link }: Omit<BarrierOutcome, "upTo">): string {
  if (link === undefined) return "";
  const { name, state, detail, waitingKeyCount, receivedUpTo } = link;
  const keys = waitingKeyCount === 1 ? "1 key" : `about ${waitingKeyCount} keys`;
  const parts = lagging.map((direction) => {
    if (direction === "in") {
      return receivedUpTo === undefined
        ? `the copy from ${name} is incomplete`
        : `writes of ${name} after ${timeText(receivedUpTo)} may not have arrived`;
    }
    return waitingKeyCount > 0
      ? `${name} has yet to receive ${keys}`
      : `${name} has not confirmed that it has every write`;
  });
  const why = detail === undefined ? "" : `: ${withTimes(detail)}`;
  return `${parts.join(", and ")}. The link is ${state}${why}`;
}

/** Waits briefly until each site has the other's earlier writes. Returns what is missing, if anything. */
export async function backlogAfterWait(
  { node, clock }: Pick<AppContext, "node" | "clock">,
  { name, waitMs }: { readonly name: string; readonly waitMs: number },
): Promise<string | undefined> {
  const request = { isTwoWay: true, needsRunningLink: true };
  const deadlineMs = clock.monotonicMs() + waitMs;
  const outcome = await node.links.barrier(name, request, { deadlineMs });
  return outcome.lagging.length === 0 ? undefined : backlogText(outcome);
}

/** @throws {RequestError} `refused` if removing a link would leave writes at one site only. */
export async function refuseRemovalWithBacklog(
  context: Pick<AppContext, "node" | "clock">,
  { name, deadlineMs }: { readonly name: string; readonly deadlineMs: number },
): Promise<void> {
  const waitMs = Math.min(drainMsMax, 0.75 * (deadlineMs - context.clock.monotonicMs()));
  const isBehind = (link: LinkView): boolean =>
    link.name === name && link.waitingKeyCount > 0 && link.lagMicros > removalLagMicrosMax;
  let backlog = await backlogAfterWait(context, { name, waitMs });
  if (backlog === undefined) {
    const link = (await context.node.links.list({ deadlineMs })).links.find(isBehind);
    backlog = link && backlogText({ lagging: ["out"], link });
  }
  if (backlog === undefined) return;
  const message = `Cannot remove the link: ${backlog}. Let it catch up (ankylo link wait), ` +
    "or add --force (force=true) to leave those writes at one site";
  throw new RequestError("refused", message, { reason: "backlog" });
}
