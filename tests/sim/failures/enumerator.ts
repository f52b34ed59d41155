/**
 * Fails each call of a scenario to its disk or object store once, in turn.
 *
 * A trial repeats the scenario with one failure. The scenario must still complete, after a restart if the failure is
 * fatal, and close all files. Its data is checked as a crash would leave it at three moments: just after the failure,
 * when the affected step returns, and at the end.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { createHash } from "node:crypto";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { crashed, type Damage, damageName, processKill } from "../disk/disk_damage.ts";
import { DiskImage } from "../disk/disk_image.ts";
import { PowerLossError, Scheduler } from "../time/scheduler.ts";
import {
  type Call,
  type FailureMode,
  isOperational,
  latencyMs,
  Machine,
  type MachineOptions,
  type Stored,
} from "./machine.ts";

// A killed process may leave work behind.
globalThis.addEventListener("unhandledrejection", (event) => {
  if (event.reason instanceof PowerLossError) event.preventDefault();
});

/** Work on stored data. `Facts` is JSON that records what the product has acknowledged. */
export interface Scenario<Facts = unknown> {
  /** Creates the initial data, once for all trials. */
  prepare(machine: Machine): Promise<Facts>;
  /** Does the work in `machine.step`s, and updates the facts. It runs again after a fatal error. */
  run(machine: Machine, facts: Facts): Promise<void>;
  /** Opens the data on the disk after a crash, and compares it with the facts of that moment. The store is as prepared. */
  checkDisk?(machine: Machine, facts: Facts): Promise<void>;
  /** Does the same for the object store, on a machine with an empty disk. */
  checkStore?(machine: Machine, facts: Facts): Promise<void>;
}

/** The failure of one trial. */
export interface Failure extends Call {
  /** The position among the calls of the scenario, from 1. */
  readonly number: number;
  readonly mode: FailureMode;
  /** Equal for calls from the same code on the same kind of file. */
  readonly site: string;
}

interface State extends Stored {
  readonly facts: string;
  readonly atMs: number;
}

const reading: readonly FailureMode[] = ["before its effect"];
const changing: readonly FailureMode[] = [...reading, "after its effect"];
const allocating: readonly FailureMode[] = [...changing, "with a full disk"];
const modes: Readonly<Record<Call["kind"], readonly FailureMode[]>> = {
  "open": reading,
  "read": reading,
  "list": reading,
  "lock": reading,
  "get": reading,
  "list objects": reading,
  "remove": changing,
  "sync_directory": changing,
  "put": changing,
  "delete": changing,
  "create": allocating,
  "create_directory": allocating,
  "write": allocating,
  "sync": allocating,
  "rename": allocating,
  "link": allocating,
};

const crashes: readonly Damage[] = [
  processKill,
  { bytes: "dropped", names: "dropped" },
  { bytes: "mixed", names: "subset" },
];
const runMsMax = 7_200_000;
const siteFrameCount = 3;

/** The trials of one scenario. */
export class Enumerator {
  /** Every way in which one call can fail. */
  readonly failures: Failure[] = [];
  readonly #scenario: Scenario;
  readonly #isEncrypted: boolean;
  /** The fingerprints of the states that have passed the check. Many trials lead to the same ones. */
  readonly #checked = new Set<string>();
  #initial: State = { image: new DiskImage(), objects: new Map(), facts: "", atMs: 0 };

  private constructor(scenario: Scenario, isEncrypted: boolean) {
    this.#scenario = scenario;
    this.#isEncrypted = isEncrypted;
  }

  /** Runs a scenario without a failure, to list its calls. */
  static async open(
    scenario: Scenario,
    { isEncrypted }: { readonly isEncrypted: boolean },
  ): Promise<Enumerator> {
    const enumerator = new Enumerator(scenario, isEncrypted);
    await enumerator.#prepare();
    await enumerator.#play((call, number) => {
      const site = siteOf(call);
      enumerator.failures.push(
        ...modes[call.kind].map((mode) => ({ ...call, number, mode, site })),
      );
      return undefined;
    });
    return enumerator;
  }

  /** Runs one trial. */
  async inject({ number, kind, path, mode }: Failure): Promise<void> {
    try {
      let failed: Call | undefined;
      await this.#play((call, count) => {
        if (count !== number) return undefined;
        failed = call;
        return mode;
      });
      ok(failed?.kind === kind && failed.path === path, "The scenario is not deterministic");
    } catch (cause) {
      throw new Error(`Call ${number} (${kind} ${path}) fails ${mode}`, { cause });
    }
  }

  async #prepare(): Promise<void> {
    const scheduler = new Scheduler();
    const machine = this.#start(this.#initial, { scheduler, name: "prepare" });
    const facts = JSON.stringify(await scheduler.until(this.#scenario.prepare(machine)));
    machine.kill();
    this.#initial = { ...this.#initial, facts, atMs: scheduler.nowMs };
  }

  async #play(decide: (call: Call, number: number) => FailureMode | undefined): Promise<void> {
    const scheduler = await schedulerAt(this.#initial.atMs);
    const stored = copyOf(this.#initial);
    const facts: unknown = JSON.parse(this.#initial.facts);
    const moments = new Map<string, State>();
    let [callCount, hasFailed] = [0, false];
    const capture = (moment: string): void => {
      if (moments.has(moment)) return;
      moments.set(moment, {
        ...copyOf(stored),
        facts: JSON.stringify(facts),
        atMs: scheduler.nowMs,
      });
    };
    const onCall = (call: Call): FailureMode | undefined => {
      const mode = decide(call, ++callCount);
      if (mode !== undefined) scheduler.after(1.5 * latencyMs, () => capture("after the failure"));
      hasFailed ||= mode !== undefined;
      return mode;
    };
    const onAttempt = (): void => void (hasFailed && capture("after the step"));
    for (const name of ["start", "restart"]) {
      const machine = this.#start(stored, { scheduler, name, onCall, onAttempt });
      const running = Promise.race([machine.fatal, this.#scenario.run(machine, facts)]);
      const fatal = await scheduler.until(running, runMsMax).finally(() => machine.kill());
      if (fatal === undefined) {
        equal(machine.openFileCount, 0, "Files are left open");
        break;
      }
      if (name === "restart" || !hasFailed || !isOperational(fatal)) throw fatal;
      onAttempt();
    }
    capture("at the end");
    for (const [moment, state] of moments) await this.#checkCrashes(state, moment);
  }

  async #checkCrashes(state: State, moment: string): Promise<void> {
    await this.#check({ ...state, image: new DiskImage() }, { method: "checkStore", moment });
    for (const damage of this.#scenario.checkDisk ? crashes : []) {
      const random = new SeededRandom(state.image.changeCount);
      const image = crashed(state.image, { damage, random });
      const { objects } = this.#initial;
      await this.#check(
        { ...state, image, objects },
        { method: "checkDisk", moment: `${moment} (${damageName(damage)})` },
      );
    }
  }

  async #check(
    state: State,
    { method, moment }: { readonly method: "checkDisk" | "checkStore"; readonly moment: string },
  ): Promise<void> {
    const check = this.#scenario[method];
    if (check === undefined) return;
    const fingerprint = method + fingerprintOf(state);
    if (this.#checked.has(fingerprint)) return;
    const scheduler = await schedulerAt(state.atMs);
    const machine = this.#start(copyOf(state), { scheduler, name: "check" });
    try {
      const checking = check(machine, JSON.parse(state.facts));
      equal(await scheduler.until(Promise.race([machine.fatal, checking])), undefined);
    } catch (cause) {
      throw new Error(`Wrong data after a crash ${moment}`, { cause });
    } finally {
      machine.kill();
    }
    this.#checked.add(fingerprint);
  }

  #start(
    stored: Stored,
    options: Omit<MachineOptions, "random" | "isEncrypted"> & { readonly name: string },
  ): Machine {
    const random = new SeededRandom(1).fork(options.name);
    return new Machine(stored, { ...options, random, isEncrypted: this.#isEncrypted });
  }
}

async function schedulerAt(atMs: number): Promise<Scheduler> {
  const scheduler = new Scheduler();
  await scheduler.run(atMs);
  return scheduler;
}

function copyOf({ image, objects }: Stored): Stored {
  return { image: image.fork(), objects: new Map(objects) };
}

/** The files contain their own CRCs, which would cancel their content out of another CRC. */
function fingerprintOf({ image, objects, facts }: State): string {
  const hash = createHash("sha1").update(facts);
  for (const { path, file } of image.files()) hash.update(path).update(file.current.view());
  for (const [name, bytes] of objects) hash.update(name).update(bytes);
  return hash.digest("base64");
}

/** Identifies a call by its innermost stack frames in the product. */
function siteOf({ kind, path }: Call): string {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 30;
  const frames = new Error().stack?.split("\n") ?? [];
  Error.stackTraceLimit = stackTraceLimit;
  const root = new URL("../../../", import.meta.url).href;
  const own = frames.filter((frame) => frame.includes(root) && !frame.includes(`${root}tests/`));
  return [kind, path.replaceAll(/[\da-f]*\d[\da-f]*/g, "0"), ...own.slice(0, siteFrameCount)]
    .join();
}
