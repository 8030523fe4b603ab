// Draws the charts of a page. rendering.py describes their data.

const HEIGHT = 210, LEFT = 66, RIGHT = 10, TOP = 10, BOTTOM = 24;  // pixels: a chart, and its margins
const CLIP_NAMES = 16;  // pixels above the lines
const MOST_DOTS = 60;  // a line of up to this many points has a dot at each

const colour = number => `--colour: var(--colour${number % 8})`;
const chip = number => make('i', {class: 'chip', style: colour(number)});

function short(value) {
  const size = Math.abs(value);
  if (size >= 1e6) return +(value / 1e6).toPrecision(4) + 'M';
  if (size >= 1e4) return +(value / 1e3).toPrecision(4) + 'k';
  return size && size < 1e-3 ? value.toExponential(2).replace(/\.?0+e/, 'e') : String(+value.toPrecision(5));
}

function ticks(low, high, count) {  // round numbers between low and high
  const power = 10 ** Math.floor(Math.log10((high - low) / count));
  const step = [1, 2, 5, 10].map(s => s * power).find(s => s * count >= high - low);
  const found = [];
  for (let i = Math.ceil(low / step - 1e-9); i * step <= high + 1e-9 * step; i++) found.push(i * step);
  return found;
}

function firstFrom(xs, x) {  // the first index of a sorted list with a value >= x, or else the list's length
  let low = 0, high = xs.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (xs[middle] < x) low = middle + 1; else high = middle;
  }
  return low;
}

function nearest(xs, x) {
  const i = firstFrom(xs, x);
  return i && (i === xs.length || x - xs[i - 1] < xs[i] - x) ? i - 1 : i;
}

function smoothed(values, memory) {  // an exponential moving average with the decay `memory`
  let sum = 0, weight = 0;
  return values.map(value => {
    if (value === null) return null;
    sum = memory * sum + value;
    weight = memory * weight + 1;
    return sum / weight;
  });
}

function withRoom(values) {  // the limits of an axis that holds these values with a margin
  const low = values.reduce((a, b) => Math.min(a, b)), high = values.reduce((a, b) => Math.max(a, b));
  const isFlat = high - low <= 1e-9 * Math.abs(high);  // smoothing leaves rounding errors in a constant
  const room = isFlat ? Math.abs(low) * 0.01 || 1 : (high - low) * 0.06;
  return [low - room, high + room];
}

function add(parent, name, attributes, text = '') {  // a new element in an SVG
  return parent.appendChild(filled(document.createElementNS(parent.namespaceURI, name), attributes, text));
}

// What the reader has chosen for charts that share an x axis.
class ChartGroup {
  charts = [];
  range = null;  // the visible range of x; null: all
  smooth = 0;
  log = false;
  hiddenRuns = new Set();
  axis = null;  // another x axis than that of the data: {of(line, x), name(x)}

  set(choices) {
    Object.assign(this, choices);
    this.charts.forEach(chart => chart.draw());
  }
}

class Chart {
  constructor(box, group) {
    this.box = box;
    this.group = group;
    this.data = JSON.parse(box.dataset.chart);
    this.svg = box.querySelector('svg');
    this.svg.setAttribute('height', HEIGHT);
    this.tip = box.appendChild(make('div', {class: 'tip', hidden: ''}));
    this.toX = null;  // from x to pixels; null while nothing is drawn
    this.listen();
    new ResizeObserver(() => this.draw()).observe(box);
  }

  shownLines() {
    const {axis, hiddenRuns, smooth} = this.group;
    return this.data.lines.flatMap(line => {
      const x = axis ? line.x.map(each => axis.of(line, each)) : line.x;
      if (hiddenRuns.has(line.run) || !x.some(Number.isFinite)) return [];
      const asDrawn = values => smooth && this.data.noisy ? smoothed(values, smooth) : values;
      return [{...line, x, drawn: asDrawn(line.y), band: line.band.map(asDrawn)}];
    });
  }

  fit() {  // choose the axes; returns whether any value lies in the range
    const {level, noisy, clips} = this.data;
    const ends = this.lines.flatMap(line => [line.x[0], line.x.at(-1)]);
    let [first, last] = this.group.range || [Math.min(...ends), Math.max(...ends)];
    if (!(last > first)) [first, last] = [first - 0.5, first + 0.5];
    const isSeen = (x, y) => y !== null && x >= first && x <= last;
    const seenOf = line => [line.drawn, ...line.band].flatMap(values => values.filter((y, i) => isSeen(line.x[i], y)));
    const seen = this.lines.flatMap(seenOf);
    this.toX = null;
    if (!seen.length) return false;
    if (level) seen.push(level[1]);
    const log = this.group.log && noisy;
    const scaled = y => log ? Math.log10(Math.max(y, 1e-12)) : y;
    const [low, high] = withRoom(seen.map(scaled));
    const top = TOP + (clips.length ? CLIP_NAMES : 0);
    this.toX = x => LEFT + (this.width - LEFT - RIGHT) * (x - first) / (last - first);
    this.toY = y => top + (HEIGHT - top - BOTTOM) * (high - scaled(y)) / (high - low);
    this.yTicks = ticks(low, high, 7).map(tick => log ? +(10 ** tick).toPrecision(4) : tick);
    Object.assign(this, {first, last});
    return true;
  }

  draw() {
    const svg = this.svg, width = this.width = this.box.clientWidth;
    if (!width) return;  // folded away
    svg.replaceChildren();
    svg.setAttribute('viewBox', `0 0 ${width} ${HEIGHT}`);
    this.lines = this.shownLines();
    if (!this.fit()) {
      add(svg, 'text', {x: width / 2, y: HEIGHT / 2, 'text-anchor': 'middle'}, 'no values here');
      return;
    }
    this.drawAxes();
    // An inner SVG cuts off what lies outside the range; its margin has room for the first and the last dot.
    const x = LEFT - 3, inner = width - RIGHT + 3 - x;
    const field = add(svg, 'svg', {x, width: inner, height: HEIGHT, viewBox: `${x} 0 ${inner} ${HEIGHT}`});
    this.drawMarks(field);
    this.lines.filter(line => line.band.length).forEach(line => this.drawBand(field, line));
    this.lines.forEach(line => this.drawLine(field, line));
    this.cursor = add(field, 'line', {class: 'cursor', y1: TOP, y2: HEIGHT - BOTTOM, visibility: 'hidden'});
    this.selected = add(field, 'rect', {class: 'range', y: TOP, height: HEIGHT - TOP - BOTTOM, visibility: 'hidden'});
  }

  drawAxes() {
    const {svg, width} = this;
    for (const tick of this.yTicks) {
      const y = this.toY(tick);
      add(svg, 'line', {class: 'grid', x1: LEFT, x2: width - RIGHT, y1: y, y2: y});
      add(svg, 'text', {x: LEFT - 6, y: y + 4, 'text-anchor': 'end'}, short(tick));
    }
    for (const tick of ticks(this.first, this.last, Math.max(2, Math.floor(width / 90)))) {
      if (!this.group.axis && tick % 1) continue;  // steps and frames are whole
      const x = this.toX(tick);
      add(svg, 'text', {x, y: HEIGHT - 6, 'text-anchor': x > width - 24 ? 'end' : 'middle'}, short(tick));
    }
  }

  drawMarks(field) {
    const {level, clips} = this.data, right = this.width - RIGHT;
    if (level) {
      const y = this.toY(level[1]);
      add(field, 'path', {class: 'level', d: `M${LEFT} ${y}H${right}`});
      add(field, 'text', {x: right - 4, y: y - 5, 'text-anchor': 'end'}, level[0]);
    }
    const borders = [...clips.map(([, frame]) => this.toX(frame - 0.5)), right];
    clips.forEach(([name], i) => {
      if (i) add(field, 'line', {class: 'clip', x1: borders[i], x2: borders[i], y1: TOP, y2: HEIGHT - BOTTOM});
      const start = Math.max(borders[i], LEFT), end = Math.min(borders[i + 1], right);
      const letters = Math.floor((end - start) / 7.5);
      if (letters < Math.min(name.length, 3)) return;
      const text = name.length <= letters ? name : `${name.slice(0, letters - 1)}\u2026`;
      add(field, 'text', {x: (start + end) / 2, y: TOP + 8, 'text-anchor': 'middle'}, text);
    });
  }

  stretches(line, values) {  // the points in pixels, in a list for each stretch without a gap or a new clip
    const starts = this.data.clips.map(([, frame]) => frame);
    const clipOf = i => firstFrom(starts, line.x[i] + 0.5);
    const found = [];
    values.forEach((y, i) => {
      if (y === null) return;
      const continues = i > 0 && values[i - 1] !== null && clipOf(i - 1) === clipOf(i);
      if (!continues) found.push([]);
      found.at(-1).push(`${this.toX(line.x[i]).toFixed(1)} ${this.toY(y).toFixed(1)}`);
    });
    return found;
  }

  drawBand(field, line) {
    const [lows, highs] = line.band.map(edge => this.stretches(line, edge));
    lows.forEach((low, i) => {
      add(field, 'polygon', {style: colour(line.colour), points: [...low, ...highs[i].reverse()].join(' ')});
    });
  }

  drawLine(field, line) {
    const style = colour(line.colour);
    const stretch = ([first, ...rest]) => `M${first}h0${rest.map(point => `L${point}`).join('')}`;  // h0 draws one point
    const path = values => this.stretches(line, values).map(stretch).join('');
    if (line.drawn !== line.y) add(field, 'path', {class: 'raw', style, d: path(line.y)});
    add(field, 'path', {class: line.dashed ? 'dashed' : '', style, d: path(line.drawn)});
    if (line.x.length > MOST_DOTS) return;
    line.drawn.forEach((y, i) => {
      if (y !== null) add(field, 'circle', {style, cx: this.toX(line.x[i]), cy: this.toY(y), r: 2.2});
    });
  }

  nameOf(x) {
    const {labels, unit} = this.data;
    if (this.group.axis) return this.group.axis.name(x);
    return labels[clamp(Math.round(x), 0, labels.length - 1)] ?? `${unit} ${short(Math.round(x))}`;
  }

  point(x) {  // move the cursor in all charts of the group, and show the tooltip in this one
    for (const chart of this.group.charts.filter(each => each.toX)) {
      filled(chart.cursor, {visibility: 'visible', x1: chart.toX(x), x2: chart.toX(x)});
      chart.tip.hidden = chart !== this;
    }
    this.tip.replaceChildren(make('b', {}, this.nameOf(x)));
    for (const line of this.lines) {
      const value = line.drawn[nearest(line.x, x)], name = make('span', {}, line.name);
      name.prepend(chip(line.colour));
      this.tip.appendChild(make('div')).append(name, make('b', {}, value === null ? 'not finite' : short(value)));
    }
    const left = this.toX(x), isLeft = left < this.width / 2;
    this.tip.style.left = isLeft ? `${left + 12}px` : 'auto';
    this.tip.style.right = isLeft ? 'auto' : `${this.width - left + 12}px`;
  }

  leave() {
    for (const chart of this.group.charts) {
      chart.tip.hidden = true;
      chart.cursor?.setAttribute('visibility', 'hidden');
    }
  }

  listen() {
    const svg = this.svg;
    const at = event => {
      const x = clamp(event.clientX - svg.getBoundingClientRect().left, LEFT, this.width - RIGHT);
      return this.first + (this.last - this.first) * (x - LEFT) / (this.width - LEFT - RIGHT);
    };
    let start = null;  // where the current drag began
    const dragged = event => [start, at(event)].sort((a, b) => a - b);
    svg.addEventListener('pointerdown', event => {
      if (event.button || !this.toX || event.pointerType === 'touch') return;  // a finger scrolls the page
      start = at(event);
      svg.setPointerCapture(event.pointerId);
    });
    svg.addEventListener('pointermove', event => {
      if (!this.toX) return;
      this.point(at(event));
      if (start === null) return;
      const [left, right] = dragged(event).map(this.toX);
      filled(this.selected, {x: left, width: right - left, visibility: 'visible'});
    });
    svg.addEventListener('pointerup', event => {
      if (start === null) return;
      const range = dragged(event);
      start = null;
      if (this.toX(range[1]) - this.toX(range[0]) > 8) this.group.set({range});
    });
    svg.addEventListener('pointercancel', () => { start = null; });
    svg.addEventListener('pointerleave', () => start === null && this.leave());
    svg.addEventListener('dblclick', () => this.group.set({range: null}));
    svg.addEventListener('click', event => {
      if (this.toX) this.box.dispatchEvent(new CustomEvent('pick', {bubbles: true, detail: this.nameOf(at(event))}));
    });
  }
}

const chartGroups = new Map();  // by name; a chart without a group gets its own

document.addEventListener('DOMContentLoaded', () => document.querySelectorAll('.chart').forEach(box => {
  const key = box.dataset.group || box;
  if (!chartGroups.has(key)) chartGroups.set(key, new ChartGroup());
  const group = chartGroups.get(key);
  group.charts.push(new Chart(box, group));
}));
