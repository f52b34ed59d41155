/**
 * An operator who finalizes an upgrade over HTTP, while faults strike. Every start of this release is pinned to the
 * previous protocol, also after finalizing. In a mixed run, members also roll back while that is possible.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { clusterVersion } from "../../../sharding/cluster/cluster_version.ts";
import { coverageMark, type Random } from "../../../storage/env/mod.ts";
import { usesNewestProtocol } from "./cluster_version.ts";
import { type ClusterNemesis, sleepExactly } from "./faults/fault.ts";
import { HttpConnections } from "./http_door.ts";

type Stage = Pick<ClusterNemesis, "scheduler" | "random" | "members" | "kind" | "note" | "wrong">;

const pollMs = 200;

/** The operator of one run. */
export class UpgradeOperator {
  readonly #stage: Stage;
  readonly #random: Random;
  readonly #connections: HttpConnections;
  #isFinalized = false;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#random = stage.random.fork("upgrade");
    this.#connections = new HttpConnections(stage.scheduler, this.#random);
  }

  /** Tries to finalize from a random time on, and then checks the reported state, until the faults end. */
  async run(mended: AbortSignal): Promise<void> {
    const stage = this.#stage;
    const { world } = stage.members[0];
    if (!world.isPinned) return;
    await sleepExactly(stage, this.#random.below(Math.ceil(stage.kind.durationMs / 2)));
    for (const { name, node, protocolVersion } of stage.members) {
      if (node === undefined) continue;
      const allowed = Math.max(protocolVersion, clusterVersion(node.parts));
      if (node.peers.ownProtocol > allowed) stage.wrong(`${name} ignores its pin`);
    }
    while (!mended.aborted) {
      await this.#request();
      coverageMark("upgrade finalized during faults", this.#isFinalized && !mended.aborted);
      await sleepExactly(stage, this.#random.below(this.#isFinalized ? 10 * pollMs : pollMs));
    }
  }

  /** Requires that a healthy cluster finalizes, and that all connections follow without a restart. */
  async judge(withinMs: number): Promise<void> {
    const { scheduler, members } = this.#stage;
    const endMs = scheduler.nowMs + withinMs;
    do {
      const response = await this.#request();
      ok(scheduler.nowMs < endMs, `The upgrade does not take effect: ${response}`);
      await sleepExactly(this.#stage, pollMs);
    } while (!this.#isFinalized || !usesNewestProtocol(members));
  }

  /** Finalizes through a random member or, once that has succeeded, reads the state. */
  async #request(): Promise<string> {
    const { members, note, wrong } = this.#stage;
    const { door, name, isPreviousRelease } = members[this.#random.below(members.length)];
    if (door === undefined) return `${name} is down`;
    if (isPreviousRelease) return `${name} runs the previous release`;
    Object.assign(members[0].world, { isFinalizing: true });
    for (const member of members) member.hasConsented ||= !member.isPreviousRelease;
    const response = await this.#connections.send(door, {
      method: this.#isFinalized ? "GET" : "POST",
      target: `/v1/admin/upgrade${this.#isFinalized ? "" : "/finalize"}`,
      headers: {},
    });
    if (typeof response === "string") return response;
    const { status, text } = response;
    note("upgrade operator", `${name} responds with ${status}`);
    if (status === 200) {
      const { state, downgradeProtocol } = JSON.parse(text);
      if (state !== "finalized" || downgradeProtocol !== null) wrong(`${name} reports ${text}`);
      this.#isFinalized = true;
    } else if (![409, 429, 503, 504, 507].includes(status)) wrong(`${name} responds with ${text}`);
    return text;
  }
}
