/**
 * Machines for the nodes of a cluster: network namespaces or containers, each with an address of its own on one
 * bridge. The firewall of the bridge drops packets between them, and none of the test's.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { isApart, sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";

/** The first three numbers of all addresses. */
export const subnet = "10.45.0";
const tests = fileURLToPath(new URL("../", import.meta.url));

/** Machines by their places, from 0. */
export class Machines {
  readonly #kind: "netns" | "docker";
  readonly #made = new Set<number>();

  private constructor(kind: "netns" | "docker") {
    this.#kind = kind;
  }

  /** Makes the bridge, which stays as long as the process. Containers need `startDocker` first. */
  static async open(kind: "netns" | "docker"): Promise<Machines> {
    ok(isApart, "Machines are made only in a network of their own");
    await sh(
      kind === "docker"
        ? `docker network create --subnet ${subnet}.0/24 --gateway ${subnet}.254 machines`
        : `ip link add machines address 02:45:00:00:00:fe up type bridge
           ip address add ${subnet}.254/24 dev machines`,
    );
    await sh(`nft add table bridge faults
      nft 'add chain bridge faults lost { type filter hook forward priority 0; }'`);
    return new Machines(kind);
  }

  hostOf(index: number): string {
    return `${subnet}.${index + 1}`;
  }

  /** Makes a machine, unless it is there. Its namespace is `machine0` for place 0. */
  async add(index: number): Promise<void> {
    if (this.#kind === "docker" || this.#made.has(index)) return;
    this.#made.add(index);
    const name = `machine${index}`;
    await sh(`ip netns add ${name}
      ip link add ${name} up master machines type veth peer name eth0 netns ${name}
      ip -n ${name} address add ${this.hostOf(index)}/24 dev eth0
      ip -n ${name} link set eth0 up
      ip -n ${name} link set lo up`);
  }

  /** Starts Deno on a machine. @param options.directory The folder that it shares with the test. */
  start(
    index: number,
    { args, lines, directory }: { args: readonly string[]; lines: string[]; directory: string },
  ): RunningProcess {
    const name = `machine${index}`;
    if (this.#kind === "netns") {
      const command = ["netns", "exec", name, Deno.execPath(), ...args];
      return new RunningProcess(command, { program: "ip", lines });
    }
    return new RunningProcess([
      ...["run", "--rm", "--name", name, "--network", "machines", "--ip", this.hostOf(index)],
      ...["--user", "0", "--no-healthcheck", "--volume", `${directory}:${directory}`],
      ...["--volume", `${tests}:/ankylo/tests:ro`, "--entrypoint", "deno", "ankylo", ...args],
    ], {
      program: "docker",
      lines,
      pass: (signal) =>
        new Deno.Command("docker", { args: ["kill", "--signal", signal, name] }).outputSync()
          .success,
    });
  }

  /** Drops a share of the packets on some ways, such as `1>3`, and none on all others. */
  async lose(ways: readonly string[], percent: number): Promise<void> {
    const rules = ways.map((way) => {
      const [from, to] = way.split(">").map((place) => this.hostOf(Number(place)));
      const chance = percent < 100 ? `numgen random mod 100 < ${percent}` : "";
      return `add rule bridge faults lost ip saddr ${from} ip daddr ${to} ${chance} drop`;
    });
    await sh(`nft '${["flush chain bridge faults lost", ...rules].join("; ")}'`);
  }
}
