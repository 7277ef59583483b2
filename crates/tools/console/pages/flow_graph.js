// Draws the objects of `keld flow` as boxes and arrows, from top to bottom.

import { Graph, layout } from "./dagre.esm.min.js";
import { h } from "./dom.js";
import { count, counted, rate } from "./format.js";
import { to } from "./parts.js";

/**
 * @typedef {object} FlowNode
 * @property {string} id
 * @property {string} kind
 * @property {string} name
 * @property {Record<string, string>} inputs the relation to each input, by its ID
 * @property {string | null} state
 * @property {string | null} problem
 * @property {number | null} lag
 * @property {number | null} errors
 * @property {number | null} per_second
 * @property {number | null} end_offsets
 */

const WIDTH = 168;
const HEIGHT = 64;

/** The height of a source or a sink, which has no figures. */
const END_HEIGHT = 46;

/** @param {FlowNode} node */
const isEnd = (node) => node.kind === "source" || node.kind === "sink";

/** The address of an object's own page.
 * @param {FlowNode} node */
export const address = (node) => {
  if (isEnd(node)) return to("pipes", node.id.slice(node.kind.length + 1));
  return to(`${node.kind}s`, node.name);
};

/** @param {number} perSecond */
const offsetRate = (perSecond) => `${counted(perSecond, "offset")}/s`;

/** @param {FlowNode} node */
const figures = (node) => {
  const hasLag = Object.keys(node.inputs).some((id) => id.startsWith("topic:"));
  const speed = node.kind === "topic" ? offsetRate : rate;
  const parts = [
    node.errors && counted(node.errors, "error"),
    node.per_second !== null && speed(Math.ceil(node.per_second)),
    hasLag && `lag ${node.lag === null ? "unknown" : count(node.lag)}`,
  ];
  return parts.filter(Boolean).join(" · ");
};

/** @param {FlowNode} node
 * @param {{ x: number, y: number, height: number }} centre */
const box = (node, { x, y, height }) => {
  const warning = node.problem || node.errors ? "warning" : "";
  return h(
    "a.flow-node",
    {
      href: address(node),
      class: `is-${node.kind} ${node.state === "failed" ? "critical" : warning}`,
      title: [node.name, figures(node), node.problem].filter(Boolean).join("\n"),
      "data-key": node.id,
      css: {
        left: `${x - WIDTH / 2}px`,
        top: `${y - height / 2}px`,
        width: `${WIDTH}px`,
        height: `${height}px`,
      },
    },
    h("small", [node.kind, node.state].filter(Boolean).join(" · ")),
    h("b", node.name),
    h("small", figures(node)),
  );
};

/** A curve from the bottom of one box to the top of another, through the layout's bends.
 * @param {Graph} graph
 * @param {{ v: string, w: string }} edge */
const arrow = (graph, edge) => {
  const { points, relation } = graph.edge(edge);
  const from = graph.node(edge.v);
  const target = graph.node(edge.w);
  const bends = points.slice(2, -2);

  let last = { x: from.x, y: from.y + from.height / 2 };
  let path = `M${last.x} ${last.y}`;
  for (const point of [...bends, { x: target.x, y: target.y - target.height / 2 - 7 }]) {
    const middle = (last.y + point.y) / 2;
    path += `C${last.x} ${middle} ${point.x} ${middle} ${point.x} ${point.y}`;
    last = point;
  }
  return [h("path", { class: `is-${relation}`, d: path }), h("path.head", { d: `M${last.x - 4} ${last.y}h8l-4 7z` })];
};

/** The drawing of connected objects.
 * @param {FlowNode[]} nodes */
export const drawing = (nodes) => {
  const graph = new Graph().setGraph({ nodesep: 14, ranksep: 38, marginx: 4, marginy: 4 });
  for (const node of nodes) {
    graph.setNode(node.id, { width: WIDTH, height: isEnd(node) ? END_HEIGHT : HEIGHT });
  }
  for (const node of nodes) {
    for (const [input, relation] of Object.entries(node.inputs)) {
      if (graph.hasNode(input)) graph.setEdge(input, node.id, { relation });
    }
  }
  layout(graph);

  const { width, height } = graph.graph();
  const arrows = graph.edges().map((edge) => arrow(graph, edge));
  const canvas = h(
    "div.flow-canvas",
    h("svg", { width, height, "aria-hidden": "true" }, arrows),
    nodes.map((node) => box(node, graph.node(node.id))),
  );
  return h("div.scroll", { "data-key": nodes[0].id }, canvas);
};
