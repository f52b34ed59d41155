/**
 * Limits the renewals that one client has in flight.
 *
 * Without a limit, a short stall makes each of thousands of leases open a connection of its own. The attempts then time
 * out faster than they are served, and the client never recovers.
 *
 * @module
 */
import { host } from "../core/host.ts";
import { Slots } from "../core/slots.ts";

const slotCount = 128;
/** A slower renewal gives up its slot, so that one unavailable shard cannot hold up the leases of others for long. */
const holdMsMax = 500;

/** Runs renewals in order of arrival. */
export class RenewalSlots {
  readonly #slots = new Slots(slotCount);

  /** Runs a renewal once a slot is free. */
  async run(renew: () => Promise<void>): Promise<void> {
    if (!this.#slots.tryAcquire()) {
      await new Promise<void>((resolve) => this.#slots.enqueue(resolve));
    }
    let isHeld = true;
    const release = () => {
      if (!isHeld) return;
      isHeld = false;
      host.clearTimeout(timer);
      this.#slots.release();
    };
    const timer = host.setTimeout(release, holdMsMax);
    await renew().finally(release);
  }
}
