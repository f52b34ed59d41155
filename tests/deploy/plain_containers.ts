/**
 * Runs the Dockerfile and the Compose file without a container engine. Each container is a process in the image's root
 * directory, with its own mounts and network. An instruction or a setting that is not understood is an error.
 *
 * It needs `runApart`: everything is below `/run`, and disappears with the namespaces.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { existsSync } from "node:fs";
import { parse } from "npm:yaml@2.9.1";
import { findProgram, isApart, sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { writeBaseImage } from "./base_image.ts";

type Variables = Record<string, string>;

/** The settings of a Compose service that affect its process. */
export interface Service {
  readonly entrypoint?: string[];
  readonly command?: string[];
  readonly environment?: Record<string, string | null>;
  readonly volumes: string[];
  readonly read_only?: boolean;
  readonly tmpfs?: string;
  readonly profiles?: string[];
}

const root = new URL("../../", import.meta.url).pathname;
const image = "/run/image";
const appliedSettings = ["entrypoint", "command", "environment", "volumes", "read_only", "tmpfs"];
/** No process has capabilities or gains privileges. The test itself orders the starts and stops. */
const otherSettings = [
  ...["image", "build", "pull_policy", "cap_drop", "security_opt", "ports"],
  ...["depends_on", "restart", "stop_grace_period"],
];

/** The default services of `deploy/compose.yaml`. */
export class PlainContainers {
  readonly services: Readonly<Record<string, Service>>;
  /** The variables of the shell that calls Compose. */
  shell: Variables = {};
  healthCheck: string[] = [];
  #environment: Variables = {};
  #user = "0:0";
  #workdir = "/";
  #entrypoint: string[] = [];
  #command: string[] = [];

  constructor() {
    ok(isApart, "Containers are started only in namespaces of their own");
    const file = parse(Deno.readTextFileSync(`${root}deploy/compose.yaml`), { merge: true });
    const services = Object.entries<Service>(file.services).filter(([, one]) => !one.profiles);
    const known = [...appliedSettings, ...otherSettings];
    const settings = services.flatMap(([, service]) => Object.keys(service));
    deepEqual(settings.filter((setting) => !known.includes(setting)), []);
    this.services = Object.fromEntries(services);
  }

  /** Creates the network, and runs the Dockerfile's instructions. */
  async build(): Promise<void> {
    this.#environment = await writeBaseImage(image);
    await sh(`mkdir ${image}/proc ${image}/dev /run/volumes
      touch ${image}/dev/null ${image}/dev/urandom
      echo '127.0.0.1 localhost' > ${image}/etc/hosts
      ip link add compose type bridge && ip link set compose up`);
    for (const [index, name] of ["build", ...Object.keys(this.services)].entries()) {
      const address = `10.99.0.${index + 1}`;
      await sh(`ip netns add ${name}
        ip link add ${name} type veth peer name eth0 netns ${name}
        ip link set ${name} master compose up
        ip -n ${name} address add ${address}/24 dev eth0
        ip -n ${name} link set eth0 up && ip -n ${name} link set lo up
        echo '${address} ${name}' >> ${image}/etc/hosts`);
    }
    const lines = Deno.readTextFileSync(`${root}deploy/Dockerfile`)
      .replaceAll(/^#.*\n/gm, "").replaceAll("\\\n", "").split("\n");
    for (const line of lines.filter((line) => line.trim() !== "")) {
      const [, instruction, rest] = /^(\S+) +(.*)/.exec(line) ?? [];
      await this.#apply(instruction, rest);
    }
  }

  /** Starts a service's own command. */
  start(name: string): RunningProcess {
    const { entrypoint, command } = this.services[name];
    const words = [
      ...entrypoint ?? this.#entrypoint,
      ...command ?? (entrypoint === undefined ? this.#command : []),
    ];
    const script = this.#script(name, words.map((word) => this.#interpolated(word)));
    return new RunningProcess(["-ec", script], { program: "sh" });
  }

  /** Like `docker compose exec`. @returns The output. @throws if the command fails. */
  runIn(name: string, words: readonly string[]): Promise<string> {
    return sh(this.#script(name, words));
  }

  async #apply(instruction: string, rest: string): Promise<void> {
    switch (instruction) {
      case "FROM":
        return ok(rest.startsWith("denoland/deno:"), rest);
      case "WORKDIR":
        this.#workdir = rest;
        return Deno.mkdirSync(image + rest, { recursive: true });
      case "COPY": {
        equal(rest, ". .");
        const [first, ...kept] =
          Deno.readTextFileSync(`${root}.dockerignore`).match(/^[^#\n].*/gm) ?? [];
        ok(first === "*" && kept.every((line) => line.startsWith("!")), ".dockerignore");
        const paths = kept.map((line) => line.slice(1)).join(" ");
        await sh(`cp -r --parents ${paths} ${image}${this.#workdir}`, { cwd: root });
        return;
      }
      case "ENV":
        Object.assign(
          this.#environment,
          Object.fromEntries(rest.split(" ").map((pair) => pair.split("="))),
        );
        return;
      case "RUN":
        await this.runIn("build", ["sh", "-c", rest]);
        return;
      case "USER":
        this.#user = rest;
        return;
      case "HEALTHCHECK":
        this.healthCheck = JSON.parse(rest.replace(/^.*? CMD /, ""));
        return;
      case "ENTRYPOINT":
        this.#entrypoint = JSON.parse(rest);
        return;
      case "CMD":
        this.#command = JSON.parse(rest);
        return;
      default:
        return ok(["VOLUME", "EXPOSE"].includes(instruction), `Cannot run ${instruction}`);
    }
  }

  /** Each program replaces the one before, so that signals reach the command. */
  #script(name: string, words: readonly string[]): string {
    const { volumes = [], environment = {}, read_only, tmpfs }: Partial<Service> =
      this.services[name] ?? {};
    const variables = Object.entries(environment).flatMap(([variable, given]) => {
      const value = given === null ? this.shell[variable] : this.#interpolated(String(given));
      return value === undefined ? [] : [[variable, value]];
    });
    const all = {
      HOME: "/",
      NO_COLOR: "1",
      AWS_EC2_METADATA_DISABLED: "true",
      ...this.#environment,
      ...Object.fromEntries(variables),
    };
    const [user, group] = this.#user.split(":");
    const run = quoted([
      ...["setpriv", "--no-new-privs", "--clear-groups", "env", "-i"],
      ...Object.entries(all).map(([variable, value]) => `${variable}=${value}`),
      ...[findProgram("unshare") ?? "", "--root", image, "--wd", this.#workdir],
      ...["--setuid", user, "--setgid", group, ...words],
    ]);
    const inside = [
      `mount --bind ${image} ${image}`,
      ...read_only ? [`mount -o remount,bind,ro ${image}`] : [],
      `mount -t proc proc ${image}/proc`,
      ...["null", "urandom"].map((device) => `mount --bind /dev/${device} ${image}/dev/${device}`),
      ...tmpfs ? [`mount -t tmpfs -o noexec none ${image}${tmpfs}`] : [],
      ...volumes.map((volume) => mountCommand(volume)),
      `exec ${run}`,
    ].join("\n");
    // It also gives the process mounts of its own.
    return `umask 022; exec ${quoted(["ip", "netns", "exec", name, "sh", "-ec", inside])}`;
  }

  #interpolated(text: string): string {
    return text.replaceAll(
      /\$\$|\$\{(\w+)(?::-([^}]*))?\}|\$(\w+)/g,
      (found, braced, fallback = "", bare) =>
        found === "$$" ? "$" : this.shell[braced ?? bare] || fallback,
    );
  }
}

/** Like `docker volume rm`. */
export function removeVolume(name: string): void {
  Deno.removeSync(`/run/volumes/${name}`, { recursive: true });
}

/** A new volume takes the owner and the mode of the image's directory. */
function mountCommand(volume: string): string {
  const [name, path, mode = "rw"] = volume.split(":");
  const folder = `/run/volumes/${name}`;
  if (!existsSync(folder)) {
    const directory = Deno.statSync(image + path);
    Deno.mkdirSync(folder, { mode: directory.mode ?? undefined });
    Deno.chownSync(folder, directory.uid, directory.gid);
  }
  return `mount --bind -o ${mode} ${folder} ${image}${path}`;
}

function quoted(words: readonly string[]): string {
  return words.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(" ");
}
