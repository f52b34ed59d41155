/**
 * Groups the holders of old versions, of which there may be thousands.
 *
 * @module
 */
const ranks = ["yes", "next", "no"];

/**
 * Returns `{ id, blocks, holders }` for the pins of one kind on one node, and for each other holder. `blocks` is `yes`
 * for those that block VACUUM, `next` for others that are older than the retention, and else `no`.
 */
export function groupHolders(holders) {
  const retained = holders.find(({ kind }) => kind === "retention")?.versionstamp;
  const blocksOf = ({ isHoldingBack, age, versionstamp }) =>
    isHoldingBack ? "yes" : age !== null && versionstamp < retained ? "next" : "no";
  const idOf = (one) => one.age === null ? one.id : `pins ${one.node} ${one.kind} ${blocksOf(one)}`;
  return [...Map.groupBy(holders, idOf)]
    .map(([id, holders]) => ({ id, blocks: blocksOf(holders[0]), holders }))
    .sort((left, right) =>
      ranks.indexOf(left.blocks) - ranks.indexOf(right.blocks) || left.id.localeCompare(right.id)
    );
}
