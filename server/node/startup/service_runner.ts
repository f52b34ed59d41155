/**
 * Starts a list of services in order, and stops them in reverse.
 *
 * @module
 */

/** A part of a node that works in the background. */
export interface Service {
  readonly name: string;
  /** Begins the work without waiting. It may register further steps of its stop in `onStop`. */
  start?(onStop: AsyncDisposableStack): void;
  /** Ends the work. It is also called if `start` has thrown, or was never reached. */
  stop?(): void | Promise<void>;
  /**
   * Set if `stop` may wait for other nodes, which may be shutting down too. Such work ends only when the groups and
   * the peer channel close, so the shutdown goes on meanwhile, and awaits it in `drain`.
   */
  readonly waitsForPeers?: true;
}

/** Runs the services of one node. */
export class ServiceRunner {
  readonly #stops = new AsyncDisposableStack();
  readonly #pendingStops = new AsyncDisposableStack();

  /** Starts the services. The caller must call `stop` and then `drain`, even if this throws. */
  start(services: readonly Service[]): void {
    const entries = services.map((service) => ({ service, onStop: this.#register(service) }));
    for (const { service, onStop } of entries) service.start?.(onStop);
  }

  /** Stops every service, the last one first. If some throw, it stops the others and then rejects. */
  stop(): Promise<void> {
    return this.#stops.disposeAsync();
  }

  /** Waits until all stops that wait for peers have ended. It then rejects if any has failed. */
  drain(): Promise<void> {
    return this.#pendingStops.disposeAsync();
  }

  #register(service: Service): AsyncDisposableStack {
    const onStop = new AsyncDisposableStack();
    onStop.defer(() => service.stop?.());
    if (service.waitsForPeers === true) this.#stops.defer(() => this.#beginStop(onStop));
    else this.#stops.use(onStop);
    return onStop;
  }

  #beginStop(onStop: AsyncDisposableStack): void {
    const stopping = onStop.disposeAsync();
    // `drain` reports the failure. Until then, it must not count as an unhandled rejection.
    stopping.catch(() => {});
    this.#pendingStops.defer(() => stopping);
  }
}
