// The layout of a graph in columns, from left to right along the edges. Queues are in a column to the right of all
// exchanges. The method is Sugiyama's: first the columns, then an order within each column with few crossings, then
// vertical positions that make the edges straight.

// layout takes nodes {kind} and edges {from, to} with indexes of nodes, and returns {width, height, nodes: [{x, y, h}],
// edges: [{path, arrow, label}]}. size is {node, gap}: the width of nodes and the space between columns. An edge's
// label ends at its point.
export function layout(nodes, edges, size) {
  const column = columns(nodes, edges), items = nodes.map((_, i) => ({ column: column[i], neighbours: [], enter: 0 }));
  // An edge that spans several columns occupies a place in each, so that it does not cross their nodes.
  const chains = edges.map(e => {
    const back = column[e.from] > column[e.to], [left, right] = back ? [e.to, e.from] : [e.from, e.to];
    const chain = [items[left]];
    for (let c = column[left] + 1; c < column[right]; c++) {
      const lane = { column: c, neighbours: [], lane: true };
      items.push(lane);
      chain.push(lane);
    }
    chain.push(items[right]);
    if (column[left] !== column[right]) {
      for (let i = 1; i < chain.length; i++) {
        chain[i - 1].neighbours.push(chain[i]);
        chain[i].neighbours.push(chain[i - 1]);
      }
      items[right].enter++;
    }
    return { chain, back, same: column[left] === column[right] };
  });
  for (const it of items) it.h = it.lane ? 12 : Math.max(44, it.enter * port + 8);
  const all = [];
  for (const it of items) (all[it.column] ||= []).push(it);
  arrange(all);
  straighten(all);

  const top = Math.min(...items.map(it => it.y - it.h / 2)), step = size.node + size.gap, x = it => it.column * step;
  for (const it of items) it.y -= top;
  const ends = new Map(); // edges that end at the left side of each node, from top to bottom
  for (const w of chains) if (!w.same) ends.set(w.chain.at(-1), [...(ends.get(w.chain.at(-1)) || []), w]);
  for (const [it, list] of ends) {
    list.sort((a, b) => a.chain.at(-2).y - b.chain.at(-2).y);
    list.forEach((w, i) => { w.y = it.y + (i - (list.length - 1) / 2) * port; });
  }
  return {
    width: (all.length - 1) * step + size.node, height: Math.max(...items.map(it => it.y + it.h / 2)),
    nodes: nodes.map((_, i) => ({ x: x(items[i]), y: items[i].y - items[i].h / 2, h: items[i].h })),
    edges: chains.map(w => draw(w, x, size)),
  };
}

const port = 19; // distance between edges that end at the same node: one line of text

// columns determines the column of each node.
function columns(nodes, edges) {
  const after = nodes.map(() => []), left = []; // left: length of the longest chain of exchanges after each one
  for (const e of edges) if (nodes[e.from].kind === 'exchange' && nodes[e.to].kind === 'exchange' && e.from !== e.to) after[e.from].push(e.to);
  const chainLength = i => {
    if (left[i] === undefined) {
      left[i] = -1; // ignores edges that lead back here
      left[i] = 1 + Math.max(-1, ...after[i].map(chainLength));
    }
    return left[i];
  };
  nodes.forEach((n, i) => { if (n.kind === 'exchange') chainLength(i); });
  const queues = left.length ? Math.max(...left.filter(n => n !== undefined)) + 1 : 0;
  const at = nodes.map((n, i) => (n.kind === 'exchange' ? queues - 1 - left[i] : queues));
  for (const e of edges) {
    if (nodes[e.from].kind === 'elsewhere') at[e.from] = at[e.to] - 1;
    else if (nodes[e.to].kind === 'elsewhere') at[e.to] = at[e.from] + 1;
  }
  const used = [...new Set(at)].sort((a, b) => a - b);
  return at.map(c => used.indexOf(c));
}

// arrange repeatedly sorts each column by the positions of the neighbours, and keeps the order with the fewest
// crossings.
function arrange(all) {
  const number = () => all.forEach(c => c.forEach((it, i) => { it.i = i; }));
  const mean = (it, side) => {
    const to = it.neighbours.filter(n => n.column === it.column + side);
    // Nodes without edges go to the end.
    return to.length ? to.reduce((sum, n) => sum + n.i, 0) / to.length : it.neighbours.length ? it.i : Infinity;
  };
  let best = all.map(c => [...c]), least = Infinity;
  // Counting crossings is slow if there are many edges.
  const rounds = all.flat().reduce((sum, it) => sum + it.neighbours.length, 0) > 600 ? 4 : 14;
  for (let round = 0; round < rounds && least; round++) {
    const side = round % 2 ? 1 : -1, order = round % 2 ? all.toReversed() : all;
    number();
    for (const c of order) {
      const at = new Map(c.map(it => [it, mean(it, side)]));
      c.sort((a, b) => (at.get(a) === at.get(b) ? a.i - b.i : at.get(a) - at.get(b)));
      c.forEach((it, i) => { it.i = i; });
    }
    const n = crossings(all);
    if (n < least) [least, best] = [n, all.map(c => [...c])];
  }
  best.forEach((c, i) => { all[i] = c; });
  number();
}

function crossings(all) {
  let n = 0;
  for (const c of all) {
    const lines = c.flatMap(it => it.neighbours.filter(o => o.column > it.column).map(o => [it.i, o.i]));
    for (let i = 0; i < lines.length; i++) for (let k = 0; k < i; k++) if ((lines[i][0] - lines[k][0]) * (lines[i][1] - lines[k][1]) < 0) n++;
  }
  return n;
}

// straighten moves everything close to the height of its neighbours, without changing the order.
function straighten(all) {
  for (const c of all) {
    let y = 0;
    for (const it of c) {
      it.y = y + it.h / 2;
      y += it.h + (it.lane ? 6 : 14);
    }
  }
  for (let round = 0; round < 16; round++) {
    for (const c of round % 2 ? all.toReversed() : all) {
      // The best positions with minimum distances are an isotonic regression of the desired ones: neighbours in the
      // wrong order are merged at their mean.
      const blocks = [];
      let below = 0;
      c.forEach((it, i) => {
        if (i) below += (c[i - 1].h + it.h) / 2 + (it.lane || c[i - 1].lane ? 8 : 14);
        it.below = below;
        const desired = it.neighbours.length ? it.neighbours.reduce((sum, n) => sum + n.y, 0) / it.neighbours.length : it.y;
        blocks.push({ sum: desired - below, n: 1 });
        while (blocks.length > 1 && blocks.at(-2).sum / blocks.at(-2).n > blocks.at(-1).sum / blocks.at(-1).n) {
          const last = blocks.pop();
          blocks.at(-1).sum += last.sum;
          blocks.at(-1).n += last.n;
        }
      });
      let i = 0;
      for (const b of blocks) for (let k = 0; k < b.n; k++, i++) c[i].y = b.sum / b.n + c[i].below;
    }
  }
}

// draw returns an edge as an SVG path from left to right, with the position and the direction of its arrow.
function draw({ chain, back, same, y }, x, { node, gap }) {
  const first = chain[0], last = chain.at(-1);
  if (same) { // curve around the right side
    const from = x(first) + node, bend = from + gap * 0.4, down = first === last ? 12 : 0;
    const a = first.y + 6 - down, b = last.y - 6 + down;
    return { path: `M${from} ${a}C${bend} ${a} ${bend} ${b} ${from + 7} ${b}`, arrow: [from, b, -1], label: null };
  }
  let px = x(first) + node, py = first.y + (back ? 8 : 0), path = `M${px + (back ? 7 : 0)} ${py}`;
  px += back ? 7 : 0;
  const go = (to, height) => {
    const middle = (px + to) / 2;
    path += `C${middle} ${py} ${middle} ${height} ${to} ${height}`;
    [px, py] = [to, height];
  };
  for (const lane of chain.slice(1, -1)) {
    go(x(lane), lane.y);
    path += `H${px += node}`;
  }
  const end = x(last);
  go(end - (back ? 0 : 7), y);
  return { path, arrow: back ? [x(first) + node, first.y + 8, -1] : [end, y, 1], label: [end - 12, y] };
}
