/**
 * The figures of a run, and what becomes of them.
 *
 * @module
 */

/** Name of etcd over gRPC in the tables. The plain name speaks JSON. */
export const etcdGrpc = "etcd gRPC";

/** A cluster of ours with one shard, beside one with several. */
export const oneShard = "one shard";

/** A queue of ours with ten thousand items, beside one with a million. */
export const smallBacklog = "small backlog";

/** The same queue on four shards. */
export const shardedBacklog = "small backlog, 4 shards";

/** Ours, replacing the whole document. */
export const plainPuts = "plain puts";

/** A cluster with ten tenants, beside one with many. */
export const tenTenants = "ten tenants";

/** One figure of one repetition. */
export interface Sample {
  /** The measured figure, such as `puts/s, 64 connections`. */
  readonly metric: string;
  /** The measured system. */
  readonly system: string;
  readonly value: number;
  readonly unit: string;
}

/** Collects figures in the order in which they come. */
export class Samples {
  readonly all: Sample[] = [];
  /** Paragraphs and tables of parts that show their figures in their own way, as Markdown. */
  readonly sections: string[] = [];
  /** Metrics that allow no verdict, with the reason. */
  readonly undecided = new Map<string, string>();

  /** Adds a figure. */
  add(sample: Sample): void {
    this.all.push(sample);
  }

  /** Returns the values of one metric and system, in the order of the repetitions. */
  values(metric: string, system: string): number[] {
    return this.all.filter((sample) => sample.metric === metric && sample.system === system)
      .map(({ value }) => value);
  }

  /** Returns the metrics in the order in which they first came. */
  metrics(): string[] {
    return [...new Set(this.all.map(({ metric }) => metric))];
  }

  /** Returns the systems that did a metric. */
  systems(metric: string): string[] {
    const systems = this.all.filter((sample) => sample.metric === metric)
      .map(({ system }) => system);
    return [...new Set(systems)];
  }

  /** Returns the unit of a metric. */
  unit(metric: string): string {
    return this.all.find((sample) => sample.metric === metric)?.unit ?? "";
  }
}

/** Settings of a run. */
export interface RunSettings {
  readonly isQuick: boolean;
  readonly repetitionCount: number;
  /** Selects cases within a part. All run if it is undefined. */
  readonly casePattern?: RegExp;
  /** Selects the interfaces of the growth benchmark. All run if it is undefined. */
  readonly interfaceNames?: readonly string[];
  /** Determines the data of the growth benchmark. */
  readonly seed: number;
  /** Duration of one load. */
  readonly loadMs: number;
  readonly warmUpMs: number;
  /** Keys in the store while it is loaded over HTTP. */
  readonly loadedKeyCount: number;
  /** Size of the data set, for the parts that follow `--size`. */
  readonly dataSizeBytes: number;
  /** Tenants in the larger cluster. */
  readonly tenantCount: number;
  /** Jobs in the large backlog of a queue. */
  readonly manyKeyCount: number;
  /** Size of the largest file that is imported. */
  readonly importSizeBytes: number;
  /** Number of times that the leader of a cluster is killed. */
  readonly failoverCount: number;
  /** Keys that a follower misses while it is away. */
  readonly missedKeyCount: number;
  /** Folder of an older version of the project, which is measured beside this one. */
  readonly sourceDirectory: string | undefined;
  /** All such folders, for the part that compares with several. */
  readonly sourceDirectories: readonly string[];
  /** A folder on the disk that is to be measured. */
  readonly directory: string;
  /** Is told what is being done. */
  onStep(text: string): void;
}
