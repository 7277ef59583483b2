// The part of dagre that the flow page uses, for the type checker.

export class Graph {
  setGraph(options: Record<string, number>): this;
  setNode(id: string, size: { width: number; height: number }): this;
  setEdge(from: string, to: string, label: { relation: string }): this;
  hasNode(id: string): boolean;
  graph(): { width: number; height: number };
  node(id: string): { x: number; y: number; height: number };
  edges(): { v: string; w: string }[];
  edge(ends: { v: string; w: string }): { relation: string; points: { x: number; y: number }[] };
}

export function layout(graph: Graph): void;
