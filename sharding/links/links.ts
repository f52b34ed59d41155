/**
 * Links on one node.
 *
 * @module
 */
import { type LinkAdmin, type LinkCaller, LinkError } from "./link_admin.ts";

/** The needs of a node that works for links. */
export interface LinksConfig {
  readonly caller: LinkCaller;
  /** Most bytes of change records that are held for a link. */
  readonly logSizeBytesMax: number;
  /** Time for which deletes wait for a cluster that is away. */
  readonly awayMs: number;
}

const notYet = () => Promise.reject(new LinkError("not_found", "There is no such link"));

/** See the module. */
export class Links implements LinkAdmin {
  list = () => Promise.resolve({ name: undefined, links: [], clusters: [], droppedCount: 0 });
  put = notYet;
  order = notYet;
  check = notYet;
  answer = notYet;
}
