/**
 * A simulated cluster, and what is true of it apart from its replicas.
 *
 * @module
 */
import type { Site, SiteNodeOptions } from "../switchover/sites.ts";
import { archiveUrl } from "../switchover/sites.ts";
import type { History } from "./history.ts";

interface Size {
  readonly dataCount: number;
  /** Data nodes and witnesses. */
  readonly voterCount: number;
  readonly zoneCount: number;
}

/** A primary, a standby, or a cluster that has been replaced. */
export class Cluster {
  /** Undefined while clients do not write to it yet. */
  history: History | undefined;
  /** What a node or a command has seen, and a green status would leave out. */
  readonly threats = new Set<string>();
  /** The nodes that have closed their client ports. */
  readonly stopping = new Set<string>();
  /** The largest size that it has had, which determines what its layout is meant to allow. */
  peak: Size = { dataCount: 0, voterCount: 0, zoneCount: 0 };
  /** The nodes and zones that an operator has accepted as failure points. */
  acceptedPoints: ReadonlySet<string> = new Set();
  /** Set once it has archived while another primary did. */
  hasRunBeside = false;
  /** Its ID, if it uses another archive. */
  unreachableId: string | undefined;
  /** Set once a promotion has named it as out of reach. It never returns. */
  isGivenUp = false;
  /** The primary that a standby follows. */
  source: Cluster | undefined;
  /** The timelines that it has written, as of each outage. */
  readonly timelines = new Set<string>();
  readonly site: Site;
  readonly #settings: ReadonlyMap<string, SiteNodeOptions>;

  /** @param settings Those of all nodes of the run, by name. */
  constructor(site: Site, settings: ReadonlyMap<string, SiteNodeOptions>) {
    this.site = site;
    this.#settings = settings;
    this.noteSize();
  }

  /** The nodes that accept connections. */
  get serving(): string[] {
    return this.site.names.filter((name) =>
      this.site.members.has(name) && !this.stopping.has(name)
    );
  }

  get dataNodes(): string[] {
    return this.site.names.filter((name) => this.#settings.get(name)?.role !== "witness");
  }

  /** The nodes of each zone, by `zone NAME`. */
  get zones(): Map<string, string[]> {
    const zoneOf = (name: string): string => this.#settings.get(name)?.zone ?? "";
    return Map.groupBy(this.site.names.filter(zoneOf), (name) => `zone ${zoneOf(name)}`);
  }

  /** Each node, by `node NAME`. */
  get machines(): Map<string, string[]> {
    return new Map(this.site.names.map((name) => [`node ${name}`, [name]]));
  }

  get size(): Size {
    const { dataNodes, site, zones } = this;
    return { dataCount: dataNodes.length, voterCount: site.names.length, zoneCount: zones.size };
  }

  /** The timeline that it writes, if a node runs. */
  get timeline(): string | undefined {
    return this.site.members.values().flatMap(({ node }) => node.archives.states())
      .find(({ target }) => target === archiveUrl)?.past;
  }

  /** Cuts the power of all nodes. */
  stop(): void {
    if (this.timeline !== undefined) this.timelines.add(this.timeline);
    for (const name of this.site.names) this.site.kill(name);
  }

  /** To be called once new nodes have joined. */
  noteSize(): void {
    const { peak, size } = this;
    this.peak = {
      dataCount: Math.max(peak.dataCount, size.dataCount),
      voterCount: Math.max(peak.voterCount, size.voterCount),
      zoneCount: Math.max(peak.zoneCount, size.zoneCount),
    };
  }
}
