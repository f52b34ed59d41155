/**
 * The changes that an operator makes to a node. Each can be repeated, so a resend is harmless.
 *
 * @module
 */
import { htm } from "../core/view.js";
import { Action } from "./action.js";

const sentences = (warnings = []) => warnings.map((text) => `Warning: ${text}.`);

/** A resend after a lost response finds its own change in place. */
const order = (send, verb, json) =>
  send(`/v1/admin/cluster/${verb}`, { json }).catch((problem) => {
    if (problem.details?.reason !== "already_there") throw problem;
    return {};
  });

/** Asks first if the cluster warns of it. */
async function drain(send, name) {
  const asked = sentences((await order(send, "preview", { operation: "drain", name })).warnings);
  if (asked.length > 0 && !confirm([...asked, `Drain ${name} anyway?`].join("\n"))) return;
  const warnings = sentences((await order(send, "drain", { name })).warnings);
  return warnings.length === 0
    ? `${name} is drained and can be stopped`
    : [`${name} is drained.`, ...warnings].join(" ");
}

/** Returns why leadership cannot be moved to a node, if it cannot. */
function whyNoTransfer({ name, role, draining, leadsCount, shardCount }, { metaLeader }) {
  if (role !== "data") return `A ${role} cannot lead`;
  if (draining) return "A drained node cannot lead";
  if (shardCount === 0) return "It stores no shard";
  if (leadsCount === shardCount && name === metaLeader) return "It is already the leader";
}

export function NodeActions({ node, overview, isAdmin, refresh }) {
  const { name } = node;
  const isOff = !isAdmin || overview.isOutdated === true;
  const change = (verb, json, text) => (send) =>
    order(send, verb, json).then(() => text).finally(refresh);
  const whyNot = whyNoTransfer(node, overview);
  return htm`
    <${Action} disabled=${isOff || !node.alive || whyNot !== undefined} title=${whyNot}
      run=${change("transfer", { to: name }, `${name} is now the leader`)}>Make leader<//>
    <${Action} disabled=${isOff || !node.alive} run=${
      node.draining
        ? change("undrain", { name }, `${name} is no longer drained`)
        : (send) => drain(send, name).finally(refresh)
    }>${node.draining ? "Undrain" : "Drain"}<//>`;
}
