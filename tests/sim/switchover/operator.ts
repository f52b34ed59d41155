/**
 * The operator of a simulated switchover.
 *
 * Runs of the command and of its abort may be cut off at one of their requests, which is then lost, unanswered, or
 * delivered much later. Faults strike between the requests. Once they have ended, one more run must succeed.
 *
 * @module
 */
import { SwitchoverProcedure } from "../../../server/backup/switchover_procedure.ts";
import type { SwitchoverPeer } from "../../../server/backup/switchover/switchover_steps.ts";
import type { ShardError } from "../../../sharding/shard/model/errors.ts";
import { drawOne } from "../configuration/configuration.ts";
import type { Faults } from "./faults.ts";
import type { Site, Sites } from "./sites.ts";
import { type Stage, unlessCoded } from "./stage.ts";

/** The requests at which a run is cut off: a name, and which one of that name. */
const requests: Record<"switch" | "abort", readonly (readonly [string, number])[]> = {
  switch: [
    ["check", 1],
    ["prepare", 1],
    ["fence", 1],
    ["wait", 3],
    ["commit", 1],
    ["promote", 1],
    ["promote", 1],
    ["status", 3],
    ["finish", 1],
  ],
  abort: [["abort", 1], ["cancel", 1], ["abort", 2]],
};

/** Runs the commands of one switchover. */
export class Operator {
  readonly #stage: Stage;
  readonly #sites: Sites;
  readonly #faults: Faults;

  constructor(stage: Stage, faults: Faults) {
    this.#stage = stage;
    this.#sites = stage.sites;
    this.#faults = faults;
  }

  /** Returns true if the standby has taken over, and false after an abort. No fault is active afterwards. */
  async switchOver(): Promise<boolean> {
    if (this.#stage.plan.conditions.includes("interrupted commands")) {
      return await this.#switchWithCuts();
    }
    await this.#last("switch");
    await this.#faults.settle();
    return true;
  }

  async #switchWithCuts(): Promise<boolean> {
    const { random, clock } = this.#sites;
    let isShared = false;
    for (let left = random.below(4); left > 0; left--) {
      const running = this.#interrupted(drawOne(random, ["switch", "switch", "abort"]));
      // Two operators may act at once.
      if (random.below(4) > 0) await running;
      else {
        isShared = true;
        this.#faults.track(running);
      }
      await clock.sleep(random.below(2_000));
    }
    if (random.below(2) === 0) await this.#faults.settle();
    let isSwitched = await this.#last(drawOne(random, ["switch", "switch", "abort"]));
    await this.#faults.settle();
    // Another operator may have begun a switchover after the abort.
    if (!isSwitched && isShared) isSwitched = await this.#last("abort");
    await this.#faults.settle();
    return isSwitched;
  }

  /** Runs a command until one of its requests. */
  async #interrupted(command: "switch" | "abort"): Promise<void> {
    const { random, clock } = this.#sites;
    const cut = Promise.withResolvers<void>();
    const [cutName, cutCount] = drawOne(random, requests[command]);
    let leftCount = cutCount;
    const through = async <Result>(name: string, send: () => Promise<Result>): Promise<Result> => {
      if (random.below(6) === 0) this.#faults.strike();
      if (name !== cutName || --leftCount > 0) return await send();
      const way = drawOne(random, ["lost", "unanswered", "late"]);
      this.#stage.note(`cut at ${name}`);
      this.#stage.note(`request ${way}`);
      const delayMs = way === "late" ? random.below(20_000) : 0;
      if (way !== "lost") this.#faults.track(clock.sleep(delayMs).then(send).catch(unlessCoded));
      cut.resolve();
      return await new Promise(() => {});
    };
    const outcome = this.#command(command, through).then(() => "completed", (error) => {
      unlessCoded(error);
      this.#stage.trace(error.message);
      return "failed";
    });
    const ended = await Promise.race([outcome, cut.promise]);
    if (ended !== undefined) this.#stage.note(`${command} ${ended}`);
  }

  /** Runs a command until it succeeds. Returns true if the standby has taken over. */
  async #last(command: "switch" | "abort"): Promise<boolean> {
    // After a restart of all nodes, the archiver checks for clones for over a minute.
    for (let attempt = 1;; attempt++) {
      try {
        await this.#command(command, (_, send) => {
          if (attempt === 1 && this.#sites.random.below(12) === 0) this.#faults.strike();
          return send();
        });
        return command === "switch";
      } catch (error) {
        unlessCoded(error);
        const { code, message } = error as ShardError & { code: string };
        this.#stage.trace(message);
        if (attempt === 20 || !this.#stage.plan.hasFaults) throw error;
        if (command === "abort" && `${code}` === "promoted") command = "switch";
        if (/abort was interrupted/.test(message)) {
          await this.#command("abort", (_, send) => send()).catch(unlessCoded);
        }
        await this.#sites.clock.sleep(5_000);
      }
    }
  }

  async #command(
    command: "switch" | "abort",
    through: <Result>(name: string, send: () => Promise<Result>) => Promise<Result>,
  ): Promise<void> {
    const { clock } = this.#sites;
    // A late request has the time that it had when it was sent.
    const delayed = ({ deadlineMs }: { readonly deadlineMs: number }) => {
      const limitMs = deadlineMs - clock.monotonicMs();
      return () => ({ deadlineMs: clock.monotonicMs() + limitMs });
    };
    const traced = ({ peer }: Site): SwitchoverPeer => ({
      status: (options) => {
        const at = delayed(options);
        return through("status", () => peer.status(at()));
      },
      run: (step, options) => {
        const at = delayed(options);
        return through(step.step, () => {
          this.#stage.trace(JSON.stringify(step));
          if (["fence", "abort", "finish"].includes(step.step)) this.#stage.clients.burst();
          return peer.run(step, at());
        });
      },
    });
    const procedure = new SwitchoverProcedure({
      primary: traced(this.#stage.primary),
      clock,
      timeoutMs: 10_000,
      // The loser of an earlier split brain is not fenced, and the operator knows that it is gone.
      force: this.#stage.clients.hasFailedOver,
    });
    const standby = traced(this.#stage.standby);
    if (command === "abort") await procedure.abort(() => standby, { force: false });
    else {
      await procedure.switchOver(
        await procedure.plan(standby, `http://${this.#stage.standby.name}`),
      );
    }
  }
}
