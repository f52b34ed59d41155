/**
 * Runs the real client in virtual time.
 *
 * The client has one `host` for all its instances. The replacement finds the calling process through an
 * `AsyncLocalStorage`, and leaves code outside of any simulated process with the real host.
 *
 * @module
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { type Host, host, type Timer } from "../../../client/core/host.ts";
import type { Clock, Random } from "../../../storage/env/mod.ts";

/** Calls a function in a simulated process. */
export type EnterProcess = <Result>(call: () => Result) => Result;

const currentHost = new AsyncLocalStorage<Host>();
const realHost: Host = { ...host };

/** Creates a process whose clients use a simulated clock and seeded randomness. */
export function virtualHost(clock: Clock, random: Random): EnterProcess {
  routeHost();
  const simulated = simulatedHost(clock, random);
  return (call) => currentHost.run(simulated, call);
}

function routeHost(): void {
  const current = () => currentHost.getStore() ?? realHost;
  const routed: Host = {
    monotonicMs: () => current().monotonicMs(),
    wallMs: () => current().wallMs(),
    random: () => current().random(),
    randomWords: (count) => current().randomWords(count),
    nextSequence: () => current().nextSequence(),
    setTimeout: (fire, delayMs) => current().setTimeout(fire, delayMs),
    clearTimeout: (timer) => current().clearTimeout(timer),
    setInterval: (fire, periodMs) => current().setInterval(fire, periodMs),
    clearInterval: (timer) => current().clearInterval(timer),
  };
  Object.assign(host, routed);
}

function simulatedHost(clock: Clock, random: Random): Host {
  let sequence = 0;
  const start = (fire: () => void, delayMs: number, { repeats }: { readonly repeats: boolean }) => {
    const arm = () =>
      // Real timers take at least a millisecond.
      clock.setTimer(Math.max(1, delayMs), () => {
        if (repeats) timer = arm();
        currentHost.run(simulated, fire);
      });
    let timer = arm();
    return (() => timer.cancel()) as unknown as Timer;
  };
  const clear = (timer: Timer | undefined) => (timer as unknown as (() => void) | undefined)?.();
  const simulated: Host = {
    monotonicMs: () => clock.monotonicMs(),
    wallMs: () => Math.floor(clock.wallMicros() / 1_000),
    random: () => random.fraction(),
    randomWords: (count) => Uint32Array.from({ length: count }, () => random.below(2 ** 32)),
    nextSequence: () => sequence++,
    setTimeout: (fire, delayMs) => start(fire, delayMs, { repeats: false }),
    clearTimeout: clear,
    setInterval: (fire, periodMs) => start(fire, periodMs, { repeats: true }),
    clearInterval: clear,
  };
  return simulated;
}
