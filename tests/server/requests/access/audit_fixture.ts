/**
 * An application with an audit, on a disk in memory that can fail.
 *
 * @module
 */
import {
  trailFiles,
  trailPath,
  verifyTrail,
} from "../../../../server/requests/access/audit_seals.ts";
import type { AppConfig, TrailPlace } from "../../../../server/requests/context/context.ts";
import { DiskError, type DiskFile, type OpenMode } from "../../../../storage/env/mod.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { type Harness, harness, idleNode } from "../../../support/server/harness.ts";
import { MemoryCluster } from "../../../support/server/memory_cluster.ts";

/** A disk whose writes tear, or whose syncs fail. */
export class FailingDisk extends MemoryDisk {
  fault: "write" | "sync" | undefined;

  override open(path: string, mode: OpenMode): DiskFile {
    const file = super.open(path, mode);
    const [write, sync] = [file.write.bind(file), file.sync.bind(file)];
    file.write = async (source, position) => {
      await write(
        this.fault === "write" ? source.subarray(0, source.length >> 1) : source,
        position,
      );
      if (this.fault === "write") throw new DiskError("disk_full", "Cannot write");
    };
    file.sync = () => {
      if (this.fault !== "sync") return sync();
      // What was not durable is forgotten.
      file.writeSync(new Uint8Array(20), file.sizeBytes() - 20);
      return Promise.reject(new DiskError("io", "Cannot sync"));
    };
    return file;
  }
}

/** One node with its trail. A second one on the same disk and cluster is the first after a restart. */
export class Audited {
  readonly disk: FailingDisk;
  readonly place: TrailPlace;
  readonly node = idleNode();
  readonly app: Harness;

  constructor(config: Partial<AppConfig> = {}, before?: Audited, nodeId = 1) {
    this.disk = before?.disk ?? new FailingDisk();
    this.place = { disk: this.disk, directory: "/data/audit", nodeName: "node1", nodeId };
    this.app = harness(config, this.node, before?.app.cluster ?? new MemoryCluster(), this.place);
  }

  /** Lets time pass, and the work that is due in it. */
  async pass(ms: number): Promise<void> {
    for (let leftMs = ms; leftMs > 0; leftMs -= leftMs > 2_000 ? 1_000 : 50) {
      for (let turn = 0; turn < 100; turn++) await undefined;
      this.app.clock.advance(leftMs > 2_000 ? 1_000 : 50);
    }
    await new Promise((resolve) => setTimeout(resolve));
  }

  /** Gives orders that name the numbers from `first` on. */
  async order(count: number, first = 1): Promise<void> {
    for (let number = first; number < first + count; number++) {
      await this.app.post("/v1/admin/cluster/drain", { name: `n${number}` });
    }
  }

  close(): Promise<void> {
    return this.app.server.audit.close();
  }

  get paths(): string[] {
    return trailFiles(this.place).map((first) => trailPath(this.place, first));
  }

  text(path: string): string {
    const file = this.disk.open(path, "read");
    const bytes = new Uint8Array(file.sizeBytes());
    file.readSync(bytes, 0);
    file.close();
    return new TextDecoder().decode(bytes);
  }

  /** Changes the text of a file. */
  edit(path: string, change: (text: string) => string): void {
    const bytes = new TextEncoder().encode(change(this.text(path)));
    const file = this.disk.open(path, "create");
    file.writeSync(bytes, 0);
    file.close();
  }

  /** Returns all lines but the seals, without time and request id. */
  lines(): Record<string, unknown>[] {
    return this.paths.flatMap((path) => this.text(path).split("\n").slice(0, -1))
      .map((line) => JSON.parse(line)).filter(({ event }) => event !== "seal")
      .map(({ time: _time, requestId: _id, ...rest }) => rest);
  }

  verify() {
    return verifyTrail(this.place, { seals: this.app.cluster.access.seals, clock: this.app.clock });
  }

  /** Returns the place of the first line that does not fit, as `FIRST LINE OF THE FILE:LINE IN IT`. */
  async misfit(): Promise<string | undefined> {
    const { problem } = await this.verify();
    return problem === null
      ? undefined
      : `${parseInt(problem.file.slice(-22)) || 0}:${problem.line}`;
  }
}
