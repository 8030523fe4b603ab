'use strict';
document.documentElement.classList.add('js');

const make = (name, attributes = {}, text = '') => {
  const node = document.createElement(name);
  Object.entries(attributes).forEach(([key, value]) => node.setAttribute(key, value));
  node.textContent = text;
  return node;
};
const draw = (name, attributes, text = '') => {
  const node = document.createElementNS('http://www.w3.org/2000/svg', name);
  Object.entries(attributes).forEach(([key, value]) => node.setAttribute(key, value));
  node.textContent = text;
  return node;
};
const clamp = (value, low, high) => Math.min(Math.max(value, low), high);
const colour = run => `--colour: var(--run${run % 8})`;
const short = value => {
  const size = Math.abs(value);
  if (size >= 1e6) return +(value / 1e6).toPrecision(4) + 'M';
  if (size >= 1e4) return +(value / 1e3).toPrecision(4) + 'k';
  return size && size < 1e-3 ? value.toExponential(2).replace(/\.?0+e/, 'e') : String(+value.toPrecision(5));
};
const press = (buttons, pressed) => buttons.forEach(b => b.setAttribute('aria-pressed', b === pressed));

function ticks(low, high, count) {  // round numbers between low and high
  const power = 10 ** Math.floor(Math.log10((high - low) / count));
  const step = [1, 2, 5, 10].map(s => s * power).find(s => s * count >= high - low);
  const found = [];
  for (let i = Math.ceil(low / step - 1e-9); i * step <= high + 1e-9 * step; i++) found.push(i * step);
  return found;
}

function firstFrom(xs, x) {  // index of the first value of a rising list that is x or more; its length: none is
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

function between(xs, ys, x) {  // the value at x of the line from 0 through the points
  const i = firstFrom(xs, x);
  if (i === xs.length) return i ? ys[i - 1] : NaN;
  const [x0, y0] = i ? [xs[i - 1], ys[i - 1]] : [0, 0];
  return y0 + (ys[i] - y0) * (x - x0) / (xs[i] - x0 || 1);
}

const HEIGHT = 210, LEFT = 52, RIGHT = 10, TOP = 10, BOTTOM = 24;

// Charts that share an x axis: their cursor, zoom and hidden runs are the same.
class Charts {
  constructor(data, nameOf) {
    this.runs = data.runs;
    this.nameOf = nameOf;  // text for a value of x
    this.all = [];
    this.range = null;
    this.smooth = 0;
    this.log = false;
    this.hidden = new Set();
    this.toX = (run, x) => x;
  }

  add(box, curve, {pick = null} = {}) {
    const chart = {box, curve, pick, svg: draw('svg', {role: 'img', 'aria-label': curve.title, height: HEIGHT})};
    chart.tip = make('div', {class: 'tip', hidden: ''});
    box.append(make('h4', {}, curve.title), chart.svg, chart.tip);
    this.all.push(chart);
    this.listen(chart);
    new ResizeObserver(() => this.draw(chart)).observe(box);
  }

  redraw() { this.all.forEach(chart => this.draw(chart)); }

  zoom(range) {
    this.range = range;
    this.redraw();
  }

  lines(curve) {
    return curve.lines.flatMap((line, run) => {
      if (!line || this.hidden.has(run)) return [];
      const x = line[0].map(each => this.toX(run, each));
      return x.some(Number.isFinite) ? [{run, x, y: line[1], drawn: this.smoothed(line[1], curve)}] : [];
    });
  }

  smoothed(values, curve) {  // a running mean that forgets; of what was measured, nothing is smoothed
    if (!this.smooth || !curve.noisy) return values;
    let sum = 0, weight = 0;
    return values.map(value => {
      if (value === null) return null;
      sum = this.smooth * sum + value;
      weight = this.smooth * weight + 1;
      return sum / weight;
    });
  }

  draw(chart) {
    const {svg, curve} = chart, width = chart.box.clientWidth;
    if (!width) return;
    svg.replaceChildren();
    svg.setAttribute('viewBox', `0 0 ${width} ${HEIGHT}`);
    const lines = chart.lines = this.lines(curve), log = this.log && curve.noisy;
    const whole = lines.flatMap(line => [line.x[0], line.x.at(-1)]);
    let [first, last] = this.range || [Math.min(...whole), Math.max(...whole)];
    if (!(last > first)) [first, last] = [first - 0.5, first + 0.5];
    const seen = lines.flatMap(line => line.drawn.filter((y, i) => y !== null && line.x[i] >= first && line.x[i] <= last));
    if (curve.beside && seen.length) seen.push(curve.beside[1]);
    const height = y => log ? Math.log10(Math.max(y, 1e-12)) : y;
    const sides = seen.map(height);
    let low = sides.reduce((a, b) => Math.min(a, b), Infinity), high = sides.reduce((a, b) => Math.max(a, b), -Infinity);
    if (!sides.length) {
      svg.append(draw('text', {x: width / 2, y: HEIGHT / 2, 'text-anchor': 'middle'}, 'no values here'));
      return;
    }
    const room = (high - low) * 0.06 || Math.abs(low) * 0.01 || 1;
    [low, high] = [low - room, high + room];
    const toX = x => LEFT + (width - LEFT - RIGHT) * (x - first) / (last - first);
    const toY = y => TOP + (HEIGHT - TOP - BOTTOM) * (high - height(y)) / (high - low);
    Object.assign(chart, {first, last, width, toX, toY});
    for (const tick of ticks(low, high, 5)) {
      const value = log ? 10 ** tick : tick, y = toY(value);
      svg.append(draw('line', {class: 'grid', x1: LEFT, x2: width - RIGHT, y1: y, y2: y}));
      svg.append(draw('text', {x: LEFT - 6, y: y + 4, 'text-anchor': 'end'}, short(+value.toPrecision(4))));
    }
    for (const tick of ticks(first, last, Math.max(2, Math.floor(width / 90)))) {
      if (curve.whole && tick % 1) continue;
      const anchor = toX(tick) > width - 24 ? 'end' : 'middle';
      svg.append(draw('text', {x: toX(tick), y: HEIGHT - 6, 'text-anchor': anchor}, short(tick)));
    }
    const clip = draw('svg', {x: LEFT, y: 0, width: width - LEFT - RIGHT, height: HEIGHT,
      viewBox: `${LEFT} 0 ${width - LEFT - RIGHT} ${HEIGHT}`, style: 'min-width: 0'});
    const path = (line, values) => values.map((y, i) => y === null ? '' :
      `${i && values[i - 1] !== null ? 'L' : 'M'}${toX(line.x[i]).toFixed(1)} ${toY(y).toFixed(1)}`).join('');
    if (curve.beside) {
      const y = toY(curve.beside[1]);
      clip.append(draw('path', {class: 'beside', d: `M${LEFT} ${y}H${width}`}));
      clip.append(draw('text', {x: width - RIGHT - 4, y: y - 5, 'text-anchor': 'end'}, curve.beside[0]));
    }
    for (const line of lines) {
      if (line.drawn !== line.y) clip.append(draw('path', {class: 'raw', style: colour(line.run), d: path(line, line.y)}));
      clip.append(draw('path', {style: colour(line.run), d: path(line, line.drawn)}));
      if (line.x.length <= 40) line.drawn.forEach((y, i) => y !== null &&
        clip.append(draw('circle', {style: colour(line.run), cx: toX(line.x[i]), cy: toY(y), r: 2.2})));
    }
    chart.cursor = draw('line', {class: 'cursor', y1: TOP, y2: HEIGHT - BOTTOM, visibility: 'hidden'});
    chart.selected = draw('rect', {class: 'range', y: TOP, height: HEIGHT - TOP - BOTTOM, visibility: 'hidden'});
    clip.append(chart.cursor, chart.selected);
    svg.append(clip);
  }

  listen(chart) {
    const at = event => {
      const x = clamp(event.clientX - chart.svg.getBoundingClientRect().left, LEFT, chart.width - RIGHT);
      return chart.first + (chart.last - chart.first) * (x - LEFT) / (chart.width - LEFT - RIGHT);
    };
    let start = null;
    chart.svg.addEventListener('pointerdown', event => {
      if (event.button || !chart.toX || event.pointerType === 'touch') return;
      start = at(event);
      chart.svg.setPointerCapture(event.pointerId);
    });
    chart.svg.addEventListener('pointermove', event => {
      if (!chart.toX) return;
      this.point(chart, at(event));
      if (start === null) return;
      const sides = [start, at(event)].sort((a, b) => a - b).map(chart.toX);
      Object.entries({x: sides[0], width: sides[1] - sides[0], visibility: 'visible'})
        .forEach(([key, value]) => chart.selected.setAttribute(key, value));
    });
    const end = event => {
      if (start === null) return;
      const range = [start, at(event)].sort((a, b) => a - b);
      start = null;
      if (chart.toX(range[1]) - chart.toX(range[0]) > 8) this.zoom(range);
    };
    chart.svg.addEventListener('pointerup', end);
    chart.svg.addEventListener('pointercancel', () => { start = null; });
    chart.svg.addEventListener('pointerleave', () => start === null && this.leave());
    chart.svg.addEventListener('dblclick', () => this.zoom(null));
    if (chart.pick) chart.svg.addEventListener('click', event => chart.toX && chart.pick(Math.round(at(event))));
  }

  point(source, x) {  // one cursor in all charts, the values beside it in this one
    for (const chart of this.all.filter(each => each.toX && each.cursor)) {
      chart.cursor.setAttribute('visibility', 'visible');
      chart.cursor.setAttribute('x1', chart.toX(x));
      chart.cursor.setAttribute('x2', chart.toX(x));
      chart.tip.hidden = chart !== source;
    }
    const tip = source.tip, left = source.toX(x);
    tip.replaceChildren(make('b', {}, this.nameOf(x)));
    for (const line of source.lines) {
      const i = nearest(line.x, x), row = make('div'), name = make('span', {}, this.runs[line.run].name);
      name.prepend(make('i', {class: 'chip', style: colour(line.run)}));
      row.append(name, make('b', {}, line.drawn[i] === null ? 'not finite' : short(line.drawn[i])));
      tip.append(row);
    }
    tip.style.left = left < source.width / 2 ? `${left + 12}px` : 'auto';
    tip.style.right = left < source.width / 2 ? 'auto' : `${source.width - left + 12}px`;
  }

  leave() {
    this.all.forEach(chart => {
      chart.tip.hidden = true;
      chart.cursor?.setAttribute('visibility', 'hidden');
    });
  }
}

function showCurves(data) {
  const axes = {
    steps: [(run, x) => x, x => `step ${short(Math.round(x))}`],
    samples: [(run, x) => x * (data.runs[run].samples || NaN), x => `${short(Math.round(x))} samples`],
    hours: [(run, x) => between(...data.runs[run].hours, x), x => `${x < 1 ? (60 * x).toFixed(1) + ' min' : x.toFixed(2) + ' h'}`],
  };
  const charts = new Charts(data, axes.steps[1]), panel = document.querySelector('#curves-panel');
  for (const curve of data.curves) {
    const box = make('div', {class: 'chart'});
    document.querySelector(`#curves-${curve.group}`).append(box);
    charts.add(box, curve);
  }
  const buttons = [...panel.querySelectorAll('[data-axis]')];
  buttons.forEach(button => button.addEventListener('click', () => {
    press(buttons, button);
    [charts.toX, charts.nameOf] = axes[button.dataset.axis];
    charts.zoom(null);
  }));
  panel.querySelector('[name=smooth]').addEventListener('input', event => {
    charts.smooth = Number(event.target.value);
    charts.redraw();
  });
  panel.querySelector('[name=log]').addEventListener('change', event => {
    charts.log = event.target.checked;
    charts.redraw();
  });
  panel.querySelector('[name=whole]').addEventListener('click', () => charts.zoom(null));
  return charts;
}

// The same frame of several runs, side by side or under a slider; zoom and place are the same in all.
class Pictures {
  constructor(set) {
    this.set = set;
    this.root = document.querySelector(`[data-pictures="${set.number}"]`);
    this.views = this.root.querySelector('.views');
    this.zoom = 0;  // screen pixels for each pixel of a picture; 0: the whole picture fits
    [this.x, this.y, this.edge] = [0.5, 0.5, 50];
    const find = name => this.root.querySelector(`[name=${name}]`);
    [this.frame, this.step, this.left, this.right] = ['frame', 'step', 'left', 'right'].map(find);
    [this.frame, this.left, this.right].forEach(input => input.addEventListener('change', () => this.show()));
    this.step?.addEventListener('input', () => this.show());
    this.zooms = [...this.root.querySelectorAll('[data-zoom]')];
    this.zooms.forEach(b => b.addEventListener('click', () => this.setZoom(Number(b.dataset.zoom))));
    const modes = [...this.root.querySelectorAll('[data-mode]')];
    modes.forEach(button => button.addEventListener('click', () => {
      press(modes, button);
      this.views.classList.toggle('slider', button.dataset.mode === 'slider');
      this.root.querySelector('.pair').hidden = button.dataset.mode !== 'slider';
      this.show();
    }));
    new ResizeObserver(() => this.place()).observe(this.views);
    this.show();
  }

  source(of) {  // of a run, the newest picture up to the chosen step
    const limit = this.step ? this.set.steps[this.step.value] : Infinity;
    const found = (of.pictures[this.frame.value] || []).filter(([step]) => step === null || step <= limit);
    return found.length ? {step: found.at(-1)[0], url: found.at(-1)[1]} : null;
  }

  show() {
    if (this.step) this.root.querySelector('output').textContent = `step ${this.set.steps[this.step.value]}`;
    const slider = this.views.classList.contains('slider');
    const shown = slider ? [[this.left.value, this.right.value]] : this.set.sources.map((_, i) => [i]);
    this.views.replaceChildren(...shown.map(sources => {
      const view = make('div', {class: 'view'}), label = make('p'), frame = make('div', {class: 'window'});
      const size = this.set.size;
      frame.style.aspectRatio = `${size[0]} / ${size[1]}`;
      if (!this.zoom && size[0] < 320) frame.style.maxWidth = `${4 * size[0]}px`;
      sources.forEach((number, i) => {
        const of = this.set.sources[number], found = this.source(of);
        if (i) label.append(' | ');
        if (of.run !== null) label.append(make('i', {class: 'chip', style: colour(of.run)}));
        label.append(make('b', {}, of.name), ' ', make('span', {class: 'faint'}, this.describe(of, found)));
        if (found) frame.append(make('img', {src: found.url, alt: `${this.frame.value}, ${of.name}`, draggable: 'false'}));
        else frame.append(make('span', {class: 'absent'}, 'no picture at this step'));
      });
      if (slider) frame.append(make('div', {class: 'edge'}));
      view.append(label, frame);
      this.listen(frame, slider);
      return view;
    }));
    this.place();
  }

  describe(of, found) {
    const value = found && (of.step === null || found.step === of.step) ? of.values?.[this.frame.value] : undefined;
    return [found?.step === null || !found ? '' : `step ${found.step}`, value ?? ''].filter(Boolean).join(', ');
  }

  setZoom(zoom) {
    this.zoom = zoom;
    press(this.zooms, this.zooms.find(b => Number(b.dataset.zoom) === zoom));
    this.place();
  }

  factor(frame) {  // how much larger than its window a picture is
    return this.zoom ? Math.max(this.zoom * this.set.size[0] / frame.clientWidth, 1) : 1;
  }

  place() {
    for (const frame of this.views.querySelectorAll('.window')) {
      const [width, height, factor] = [frame.clientWidth, frame.clientHeight, this.factor(frame)];
      const left = clamp(width / 2 - this.x * width * factor, width - width * factor, 0);
      const top = clamp(height / 2 - this.y * height * factor, height - height * factor, 0);
      frame.classList.toggle('zoomed', factor > 1);
      const images = [...frame.querySelectorAll('img')];
      images.forEach((image, i) => {
        image.style.transform = `translate(${left}px, ${top}px) scale(${factor})`;
        image.classList.toggle('smooth', width * factor * devicePixelRatio < this.set.size[0]);
        if (frame.querySelector('.edge') && i === 0 && images.length > 1) {
          image.style.zIndex = 1;
          const edge = (width * this.edge / 100 - left) / factor;
          image.style.clipPath = `inset(0 ${width - edge}px 0 0)`;
        }
      });
      const edge = frame.querySelector('.edge');
      if (edge) Object.assign(edge.style, {left: `${this.edge}%`, zIndex: 2});
    }
  }

  listen(frame, slider) {
    let last = null, slides = false;
    const follow = event => {
      const box = frame.getBoundingClientRect();
      this.edge = clamp(100 * (event.clientX - box.left) / box.width, 0, 100);
    };
    frame.addEventListener('pointerdown', event => {
      if (event.button) return;
      const box = frame.getBoundingClientRect(), place = box.left + box.width * this.edge / 100;
      slides = slider && (this.factor(frame) === 1 || Math.abs(event.clientX - place) < 28);
      if (slides) follow(event);
      last = event;
      frame.setPointerCapture(event.pointerId);
      this.place();
    });
    frame.addEventListener('pointermove', event => {
      if (!last) return;
      if (slides) follow(event);
      else {
        const factor = this.factor(frame), half = 0.5 / factor;
        this.x = clamp(this.x - (event.clientX - last.clientX) / frame.clientWidth / factor, half, 1 - half);
        this.y = clamp(this.y - (event.clientY - last.clientY) / frame.clientHeight / factor, half, 1 - half);
      }
      last = event;
      this.place();
    });
    ['pointerup', 'pointercancel'].forEach(name => frame.addEventListener(name, () => { last = null; }));
    frame.addEventListener('dblclick', event => {
      if (this.zoom) return this.setZoom(0);
      const box = frame.getBoundingClientRect();
      this.x = (event.clientX - box.left) / box.width;
      this.y = (event.clientY - box.top) / box.height;
      this.setZoom(4);
    });
  }

  choose(key) {  // whether there are pictures of this frame
    if (![...this.frame.options].some(option => option.value === key)) return false;
    this.frame.value = key;
    this.show();
    return true;
  }
}

document.addEventListener('DOMContentLoaded', () => {
  const data = JSON.parse(document.querySelector('#data').textContent), all = [];
  if (data.curves.length) all.push(showCurves(data));
  const pictures = Object.fromEntries(data.pictures.map(set => [set.number, new Pictures(set)]));
  const look = (number, key) => pictures[number]?.choose(key) && pictures[number].root.scrollIntoView({block: 'nearest'});
  for (const set of data.frames) {
    const charts = new Charts(data, x => set.keys[clamp(Math.round(x), 0, set.keys.length - 1)]);
    charts.add(document.querySelector(`[data-frames="${set.number}"]`), set.curve, {pick: i => look(set.number, set.keys[i])});
    all.push(charts);
  }
  document.querySelectorAll('tr[data-frame]').forEach(row => {
    row.addEventListener('click', () => look(row.dataset.set, row.dataset.frame));
  });
  document.querySelectorAll('[data-run]').forEach(box => box.addEventListener('change', () => all.forEach(charts => {
    charts.hidden[box.checked ? 'delete' : 'add'](Number(box.dataset.run));
    charts.redraw();
  })));
});
