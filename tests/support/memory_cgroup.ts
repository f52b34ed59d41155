/**
 * A cgroup with a memory limit, below the cgroup of this process.
 *
 * @module
 */

const [v1Path, v2Path] = [/^\d+:memory:(.*)$/m, /^0::(.*)$/m]
  .map((pattern) =>
    pattern.exec(attempt(() => Deno.readTextFileSync("/proc/self/cgroup")) ?? "")?.[1]
  );
const parent = v1Path === undefined ? `/sys/fs/cgroup${v2Path}` : `/sys/fs/cgroup/memory${v1Path}`;
const files = v1Path === undefined
  ? { limit: "memory.max", swap: "memory.swap.max" }
  : { limit: "memory.limit_in_bytes", swap: "memory.swappiness" };

/** Disposing removes it, which requires that its processes have exited. */
export class MemoryCgroup implements Disposable {
  readonly path: string = `${parent}/ankylo_${crypto.randomUUID()}`;

  /** Tells whether this process may create one. */
  static isAvailable(): boolean {
    using cgroup = attempt(() => new MemoryCgroup(2 ** 30));
    return cgroup !== undefined;
  }

  constructor(limitBytes: number) {
    Deno.mkdirSync(this.path);
    try {
      this.#write(files.limit, limitBytes);
    } catch (error) {
      Deno.removeSync(this.path);
      throw error;
    }
    // A kernel without swap has no such file.
    attempt(() => this.#write(files.swap, 0));
  }

  /** The prefix of a command that runs in this cgroup. */
  get wrapper(): string[] {
    return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', `${this.path}/cgroup.procs`];
  }

  /** The memory of its processes without the page cache, which the kernel reclaims before it kills one. */
  get anonymousBytes(): number {
    const text = Deno.readTextFileSync(`${this.path}/memory.stat`);
    return Number(/^(?:rss|anon) (\d+)$/m.exec(text)?.[1]);
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.path);
  }

  #write(name: string, value: number): void {
    Deno.writeTextFileSync(`${this.path}/${name}`, String(value), { create: false });
  }
}

function attempt<Result>(work: () => Result): Result | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}
