// The flow page: sources, topics, pipes, views, groups and sinks, with their rates, lag and errors.

import { look } from "./api.js";
import { h } from "./dom.js";
import { counted } from "./format.js";
import { filter, pager, title, to } from "./parts.js";

/** @typedef {import("./flow_graph.js").FlowNode} FlowNode */

/** A flow with more objects is listed instead of drawn, until the user chooses one of them. */
const DRAWN_MAX = 60;

const FLOWS_PER_PAGE = 12;
const LISTED_MAX = 500;

/** More topics than this with the same neighbours are drawn as one box. */
const SIBLINGS_MAX = 5;

const OFFSETS_NOTE = "A pipe's rate counts records. Offsets and lag also count transaction markers.";

/** The IDs of each object's neighbours.
 * @param {Map<string, FlowNode>} nodes */
const neighboursOf = (nodes) => {
  /** @type {Map<string, string[]>} */
  const neighbours = new Map([...nodes.keys()].map((id) => [id, []]));
  for (const node of nodes.values()) {
    for (const input of Object.keys(node.inputs).filter((id) => nodes.has(id))) {
      neighbours.get(input)?.push(node.id);
      neighbours.get(node.id)?.push(input);
    }
  }
  return neighbours;
};

/** Splits the graph into its connected parts, those with a problem first.
 * @param {Map<string, FlowNode>} nodes */
const flowsOf = (nodes) => {
  const unvisited = neighboursOf(nodes);
  const flows = [];
  for (const first of unvisited.keys()) {
    const ids = new Set([first]);
    for (const id of ids) {
      for (const next of unvisited.get(id) ?? []) ids.add(next);
      unvisited.delete(id);
    }
    flows.push([...ids].flatMap((id) => nodes.get(id) ?? []));
  }

  const problems = (/** @type {FlowNode[]} */ flow) => flow.filter((node) => node.problem).length;
  return flows.sort((one, other) => problems(other) - problems(one) || other.length - one.length);
};

/** Replaces many alike topics, such as a database's tables, by one. Those that `stay` are kept.
 * @param {FlowNode[]} flow
 * @param {(node: FlowNode) => boolean} stay */
const folded = (flow, stay) => {
  const neighbours = neighboursOf(new Map(flow.map((node) => [node.id, node])));
  /** @type {Map<string, FlowNode[]>} */
  const siblings = new Map();
  for (const node of flow) {
    const isFoldable = node.kind === "topic" && !node.problem && !node.state && !stay(node);
    const key = isFoldable ? JSON.stringify([node.inputs, neighbours.get(node.id)?.sort()]) : node.id;
    if (!siblings.has(key)) siblings.set(key, []);
    siblings.get(key)?.push(node);
  }

  return [...siblings.values()].flatMap((all) => {
    if (all.length <= SIBLINGS_MAX) return all;
    const isKnown = all.every((node) => node.per_second !== null);
    const sum = all.reduce((total, node) => total + (node.per_second ?? 0), 0);
    return { ...all[0], state: `and ${all.length - 1} more`, per_second: isKnown ? sum : null };
  });
};

/** @param {FlowNode[]} nodes
 * @param {(node: FlowNode) => string} address */
const list = (nodes, address) =>
  h(
    "ul.flow-list",
    nodes.slice(0, LISTED_MAX).map((node) => h("li", h("a", { href: address(node) }, node.name))),
    nodes.length > LISTED_MAX && h("li", `and ${nodes.length - LISTED_MAX} more`),
  );

/** @param {any} visit */
export const flow = (visit) => {
  /** @type {Map<string, FlowNode>} */
  let nodes = new Map();
  /** @type {string[]} */
  let notes = [];
  /** @type {typeof import("./flow_graph.js")} */
  let graph;
  let readAt = 0;

  const search = () => (visit.given.find ?? "").toLowerCase();
  const isFound = (/** @type {FlowNode} */ node) => node.name.toLowerCase().includes(search());
  const focus = (/** @type {FlowNode} */ node) => to("flow", { name: node.id });

  /** @param {FlowNode[]} all */
  const section = (all) => {
    const isRare = all.filter(isFound).length <= SIBLINGS_MAX;
    const boxes = folded(all, (node) => isRare && isFound(node));
    if (boxes.length <= DRAWN_MAX) return graph.drawing(boxes);
    const advice = `This flow has ${counted(all.length, "object")}. Choose one to draw its part.`;
    return h("section", h("p.quiet", advice), list(all.filter(isFound), focus));
  };

  const view = () => {
    const found = flowsOf(nodes).filter((all) => all.some(isFound));
    const flows = found.filter((all) => all.length > 1);
    const single = found.filter((all) => all.length === 1).flat();
    const problems = found.flat().filter((node) => node.problem);
    const find = (/** @type {string} */ text) => visit.set({ find: text, skip: "" });
    return [
      title("Flow", filter(visit.given.find ?? "", find, "Find by name")),
      visit.given.name && h("p.lead", h("a", { href: to("flow") }, "Show all flows")),
      notes.map((note) => h("p.lead", `Note: ${note}.`)),
      problems.map((node) =>
        h("article.finding.warning", h("p", h("a", { href: focus(node) }, node.name), `: ${node.problem}`)),
      ),
      flows.length === 0 && h("p.empty", "Found no pipe, view or consumer group."),
      h("div.flows", flows.slice(visit.skip, visit.skip + FLOWS_PER_PAGE).map(section)),
      flows.length > 0 && h("p.quiet", OFFSETS_NOTE),
      pager({ total: flows.length, skip: visit.skip, limit: FLOWS_PER_PAGE }, visit.turnPage),
      single.length > 0 && [h("h2", "Not connected"), list(single, graph.address)],
    ];
  };

  return {
    title: "Flow",
    command: "",
    /** @param {AbortSignal} signal */
    async load(signal) {
      graph = await import("./flow_graph.js");
      const { answer, command } = await look("flow", { name: visit.given.name }, signal);
      const seconds = (performance.now() - readAt) / 1000;
      readAt = performance.now();

      const previous = nodes;
      nodes = new Map(Object.entries(answer.nodes).map(([id, node]) => [id, { ...node, id }]));
      for (const node of nodes.values()) {
        const growth = (node.end_offsets ?? NaN) - (previous.get(node.id)?.end_offsets ?? NaN);
        if (growth >= 0) node.per_second = growth / seconds;
      }
      notes = answer.notes;
      this.command = command;
    },
    view,
  };
};
