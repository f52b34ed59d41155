/**
 * A cgroup with a CPU limit, below the cgroup of this process.
 *
 * @module
 */

/** The kernel's default period for a quota. */
const periodMicros = 100_000;

/** Disposing removes it, which requires that its processes have exited. */
export class CpuCgroup implements Disposable {
  readonly #path: string;

  /** Tells whether this process may create one. */
  static isAvailable(): boolean {
    try {
      using _cgroup = new CpuCgroup(1);
      return true;
    } catch {
      return false;
    }
  }

  constructor(cores: number) {
    const own = Deno.readTextFileSync("/proc/self/cgroup");
    const v1Path = /^\d+:cpu(?:,cpuacct)?:(.*)$/m.exec(own)?.[1];
    const [parent, file] = v1Path === undefined
      ? [/^0::(.*)$/m.exec(own)?.[1], "cpu.max"]
      : [`/cpu${v1Path}`, "cpu.cfs_quota_us"];
    this.#path = Deno.makeTempDirSync({ dir: `/sys/fs/cgroup${parent}`, prefix: "ankylo_" });
    try {
      const quota = String(Math.round(cores * periodMicros));
      Deno.writeTextFileSync(`${this.#path}/${file}`, quota, { create: false });
    } catch (error) {
      Deno.removeSync(this.#path);
      throw error;
    }
  }

  /** The number of periods in which its processes have used up their quota. */
  get throttledCount(): number {
    const text = Deno.readTextFileSync(`${this.#path}/cpu.stat`);
    return Number(/^nr_throttled (\d+)$/m.exec(text)?.[1]);
  }

  /** The prefix of a command that runs in this cgroup. With version 2, it thereby leaves its memory cgroup. */
  get wrapper(): string[] {
    return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', `${this.#path}/cgroup.procs`];
  }

  /** Moves a running process here. */
  add(pid: number): void {
    Deno.writeTextFileSync(`${this.#path}/cgroup.procs`, String(pid));
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.#path);
  }
}
