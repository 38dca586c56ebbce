// The layout of a graph in columns, from left to right along the edges. The method is Sugiyama's: first the columns,
// then an order within each column with few crossings, then vertical positions that make the edges straight.

// layout takes nodes {kind, width} and edges {from, to, label}, with indexes of nodes and the width of a label. It
// returns {width, height, nodes: [{x, y, w, h}], edges: [{path, arrow, label}]}. An edge's label ends at its point. The
// space between the columns grows until the graph is as wide as room. All sizes are in pixels.
export function layout(nodes, edges, room) {
  const column = columns(nodes, edges), items = nodes.map((n, i) => ({ column: column[i], neighbours: [], enter: 0, width: n.width, label: 0 }));
  // An edge that spans several columns occupies a place in each, so that it does not cross their nodes.
  const chains = edges.map(e => {
    const back = column[e.from] > column[e.to], [left, right] = back ? [e.to, e.from] : [e.from, e.to];
    const chain = [items[left]];
    for (let c = column[left] + 1; c < column[right]; c++) {
      const lane = { column: c, neighbours: [], lane: true, width: 0, label: 0 };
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
      items[right].label = Math.max(items[right].label, e.label);
    }
    return { chain, back, same: column[left] === column[right] };
  });
  for (const it of items) it.h = it.lane ? 12 : Math.max(44, it.enter * port + 8);
  const all = [];
  for (const it of items) (all[it.column] ||= []).push(it);
  arrange(all);
  straighten(all);
  closeGaps(items);

  const spans = columnSpans(all, room), span = it => spans[it.column];
  const ends = new Map(); // edges that end at the left side of each node, from top to bottom
  for (const w of chains) if (!w.same) ends.set(w.chain.at(-1), [...(ends.get(w.chain.at(-1)) || []), w]);
  for (const [it, list] of ends) {
    list.sort((a, b) => a.chain.at(-2).y - b.chain.at(-2).y);
    list.forEach((w, i) => { w.y = it.y + (i - (list.length - 1) / 2) * port; });
  }
  return {
    width: spans.at(-1).right + (chains.some(w => w.same) ? loop : 0), height: Math.max(...items.map(it => it.y + it.h / 2)),
    nodes: nodes.map((_, i) => ({ x: span(items[i]).left, y: items[i].y - items[i].h / 2, w: span(items[i]).right - span(items[i]).left, h: items[i].h })),
    edges: chains.map(w => draw(w, span)),
  };
}

const port = 19; // distance between edges that end at the same node: one line of text

const loop = 48; // how far an edge from a node to itself reaches beyond the node

// columns determines the column of each node: the column after all nodes that lead to it. So the target of dead letters
// or a subscription is to the right of its source. An edge that closes a cycle does not count, and points back.
function columns(nodes, edges) {
  const after = nodes.map(() => []), isTarget = nodes.map(() => false);
  for (const e of edges.filter(e => e.from !== e.to)) {
    after[e.from].push(e.to);
    isTarget[e.to] = true;
  }
  const order = [], seen = new Set(); // order has each node before its targets, except in a cycle
  const visit = i => {
    if (seen.has(i)) return;
    seen.add(i);
    after[i].forEach(visit);
    order.unshift(i);
  };
  // A cycle begins at the exchange that clients most probably publish to.
  const rank = i => (!isTarget[i] ? 0 : nodes[i].kind === 'exchange' ? 1 : 2);
  [...nodes.keys()].sort((a, b) => rank(a) - rank(b) || after[b].length - after[a].length).forEach(visit);
  const forward = i => after[i].filter(to => order.indexOf(to) > order.indexOf(i));
  const at = nodes.map(n => (n.kind === 'queue' ? 1 : 0));
  for (const i of order) for (const to of forward(i)) at[to] = Math.max(at[to], at[i] + 1);
  for (const i of order) if (!isTarget[i] && after[i].length) at[i] = Math.min(...after[i].map(to => at[to])) - 1;
  const used = [...new Set(at)].sort((a, b) => a - b);
  return at.map(c => used.indexOf(c));
}

// columnSpans returns where the labels of each column begin, and where its nodes begin and end.
function columnSpans(all, room) {
  const widest = (c, name) => Math.max(...c.map(it => it[name]));
  const labels = all.map(c => (widest(c, 'label') ? widest(c, 'label') + 16 : 0)), widths = all.map(c => widest(c, 'width'));
  const spare = room - [...labels, ...widths].reduce((sum, n) => sum + n);
  const curve = Math.min(240, Math.max(44, spare / Math.max(1, all.length - 1)));
  let right = -curve;
  return all.map((_, c) => {
    const begin = right + curve, left = begin + labels[c];
    right = left + widths[c];
    return { begin, left, right };
  });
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

// closeGaps moves everything up, so that the graph begins at 0 and has no wide band that is empty in all columns.
function closeGaps(items) {
  const top = it => it.y - it.h / 2, gapMax = 28;
  let bottom = null, shift = 0;
  for (const it of items.toSorted((a, b) => top(a) - top(b))) {
    shift += bottom === null ? top(it) : Math.max(0, top(it) - bottom - gapMax);
    bottom = Math.max(bottom ?? -Infinity, top(it) + it.h);
    it.y -= shift;
  }
}

// draw returns an edge as an SVG path from left to right, with the position and the direction of its arrow.
function draw({ chain, back, same, y }, span) {
  const first = chain[0], last = chain.at(-1), from = span(first).right;
  if (same) {
    const a = first.y - 6, b = last.y + 6;
    return { path: `M${from} ${a}C${from + loop} ${a} ${from + loop} ${b} ${from + 7} ${b}`, arrow: [from, b, -1], label: null };
  }
  let px = from + (back ? 7 : 0), py = first.y + (back ? 8 : 0), path = `M${px} ${py}`;
  const go = (to, height, until) => { // a curve, and then a straight line
    const middle = (px + to) / 2;
    path += `C${middle} ${py} ${middle} ${height} ${to} ${height}H${until}`;
    [px, py] = [until, height];
  };
  for (const lane of chain.slice(1, -1)) go(span(lane).begin, lane.y, span(lane).right);
  const end = span(last).left, tip = end - (back ? 0 : 7);
  go(Math.min(span(last).begin, tip), y, tip);
  return { path, arrow: back ? [from, first.y + 8, -1] : [end, y, 1], label: [end - 12, y] };
}
