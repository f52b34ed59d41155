/**
 * Runs keepalived with the generated configuration on three machines, beside nodes with TLS whose files only root can
 * read. `keepalived_test.ts` starts it in a network of its own.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { keepalivedFile } from "../../server/cli/tools/gen_files.ts";
import { until } from "../cluster/cluster_life.ts";
import { Machines, subnet } from "../cluster/machines.ts";
import { certificates } from "../support/certificates.ts";
import { untilPasses } from "../support/installed_programs.ts";
import { sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import type { Condition } from "./mock_node.ts";

const places = [0, 1, 2];
const address = `${subnet}.100`;
const machines = await Machines.open("netns");
// It disappears with the namespaces.
const folder = Deno.makeTempDirSync({ dir: "/run" });
const names = places.map((place) => `IP:${machines.hostOf(place)}`).join();
for (const [name, text] of Object.entries(await certificates("node", names))) {
  Deno.writeTextFileSync(`${folder}/${name}`, text, { mode: 0o600 });
}
const members = places.map((place) => (
  { name: `n${place}`, role: "data", zone: "", url: `https://${machines.hostOf(place)}:4512` }
));
const shape = { members, shardCount: 1, caPath: `${folder}/ca` };

/** Returns the probe counts of a node, after setting its condition if one is given. */
async function control(place: number, condition?: Condition): Promise<Record<string, number>> {
  const data = condition === undefined ? "" : `--data ${condition}`;
  return JSON.parse(
    await sh(`curl -sf --noproxy '*' ${data} http://${machines.hostOf(place)}:4513`),
  );
}

async function holders(): Promise<number[]> {
  const lists = await Promise.all(places.map((place) => sh(`ip -n machine${place} address`)));
  return places.filter((place) => lists[place].includes(address));
}

async function expectHolder(place: number, ...conditions: Condition[]): Promise<void> {
  for (const [at, condition] of conditions.entries()) await control(at, condition);
  await untilPasses(async () => deepEqual(await holders(), [place]));
}

/** Puts all nodes into a condition for some checks, during which the holder must keep the address. */
async function expectKept(place: number, condition: Condition, probeCount: number): Promise<void> {
  for (const at of places) await control(at, condition);
  await until("the checks", async () => {
    equal(
      (await holders()).includes(place),
      true,
      `the address is kept while all are ${condition}`,
    );
    return (await control(place))["/leader"] >= probeCount;
  }, { waitMsMax: 60_000, pollMs: 200 });
}

const lines: string[] = [];
for (const place of places) {
  await machines.add(place);
  const mock = fileURLToPath(new URL("mock_node.ts", import.meta.url));
  const args = ["run", "-A", "--no-check", "--no-config", mock, machines.hostOf(place), folder];
  machines.start(place, { args, lines, directory: folder });
  const path = `${folder}/keepalived${place}`;
  const options = { node: `n${place}`, address, interface: "eth0", routerId: 45 };
  Deno.writeTextFileSync(path, keepalivedFile(shape, options));
  const command = `netns exec machine${place} keepalived -f ${path} --dont-fork --log-console ` +
    `--vrrp -p ${path}.pid -r ${path}.vrrp`;
  new RunningProcess(command.split(" "), { program: "ip", lines });
}

try {
  for (const place of places) await untilPasses(() => control(place));
  // Not the highest address, which wins a tie.
  await expectHolder(0, "leader");
  await expectKept(0, "silent", 3);
  await expectHolder(0, "leader", "follower", "follower");
  await expectKept(0, "follower", 4);
  // A frozen leader.
  await expectHolder(1, "silent", "leader", "follower");
  // A leader that is cut off hears no advertisement, so it must give up the address by itself.
  await machines.lose(["0>1", "1>0", "1>2", "2>1"], 100);
  await expectHolder(0, "leader", "unready", "follower");
} catch (error) {
  throw new Error(lines.join("\n"), { cause: error });
}
// The kernel ends the other processes.
Deno.exit(0);
