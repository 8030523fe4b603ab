// The controls of the page of `vsr compare`.

function between(xs, ys, x) {  // linear interpolation at x, on the line from (0, 0) through the points
  const i = firstFrom(xs, x);
  if (i === xs.length) return i ? ys[i - 1] : NaN;
  const [x0, y0] = i ? [xs[i - 1], ys[i - 1]] : [0, 0];
  return y0 + (ys[i] - y0) * (x - x0) / (xs[i] - x0 || 1);
}

function controlCurves(group, runs) {
  const axes = {
    steps: null,
    samples: {
      of: (line, step) => step * (runs[line.run].samples || NaN),
      name: x => `${short(Math.round(x))} samples`,
    },
    hours: {
      of: (line, step) => {
        const clocks = line.seeds.length ? line.seeds : [line.run];
        return clocks.reduce((sum, run) => sum + between(...runs[run].hours, step), 0) / clocks.length;
      },
      name: x => x < 1 ? `${(60 * x).toFixed(1)} min` : `${x.toFixed(2)} h`,
    },
  };
  const panel = document.querySelector('#curves-panel');
  const on = (name, kind, listener) => panel.querySelector(`[name=${name}]`).addEventListener(kind, listener);
  const buttons = [...panel.querySelectorAll('[data-axis]')];
  buttons.forEach(button => button.addEventListener('click', () => {
    press(buttons, button);
    group.set({axis: axes[button.dataset.axis], range: null});
  }));
  on('smooth', 'input', event => group.set({smooth: Number(event.target.value)}));
  on('log', 'change', event => group.set({log: event.target.checked}));
  on('whole', 'click', () => group.set({range: null}));
}

// The same frame of several runs, side by side or under a slider; zoom and place are the same in all.
class Pictures {
  constructor(set, runs) {
    this.runs = runs;
    this.set = set;
    this.root = document.querySelector(`[data-pictures="${set.number}"]`);
    this.views = this.root.querySelector('.views');
    this.viewer = new Viewer(this.root, set.size[0]);
    const find = name => this.root.querySelector(`[name=${name}]`);
    [this.frame, this.step, this.left, this.right] = ['frame', 'step', 'left', 'right'].map(find);
    [this.frame, this.left, this.right].forEach(input => input.addEventListener('change', () => this.show()));
    this.step?.addEventListener('input', () => this.show());
    const modes = [...this.root.querySelectorAll('[data-mode]')];
    modes.forEach(button => button.addEventListener('click', () => {
      press(modes, button);
      this.views.classList.toggle('slider', button.dataset.mode === 'slider');
      this.root.querySelector('.pair').hidden = button.dataset.mode !== 'slider';
      this.show();
    }));
    this.show();
  }

  source(of) {  // a run's newest picture up to the chosen step
    const limit = this.step ? this.set.steps[this.step.value] : Infinity;
    const found = (of.pictures[this.frame.value] || []).filter(([step]) => step === null || step <= limit);
    return found.length ? {step: found.at(-1)[0], url: found.at(-1)[1]} : null;
  }

  show() {
    if (this.step) this.root.querySelector('output').textContent = `step ${this.set.steps[this.step.value]}`;
    const slider = this.views.classList.contains('slider');
    const sources = this.set.sources;
    const shown = slider ? [[sources[this.left.value], sources[this.right.value]]] : sources.map(of => [of]);
    this.views.replaceChildren(...shown.map(each => this.view(each)));
    this.viewer.place();
  }

  view(sources) {  // one picture, or two under a slider
    const [width, height] = this.set.size;
    const widest = width < 320 ? `${4 * width}px` : 'none';
    const stage = make('div', {class: 'stage', style: `--shape: ${width} / ${height}; --width: ${widest}`});
    const view = make('div', {class: 'view'}), label = make('p'), isPair = sources.length > 1;
    sources.forEach((of, i) => {
      const found = this.source(of);
      if (i) label.append(' | ');
      if (of.run !== null) label.append(chip(this.runs[of.run].colour));
      label.append(make('b', {}, of.name), ' ', make('span', {class: 'faint'}, this.describe(of, found)));
      const layer = make('div', {class: isPair && i === 0 ? 'layer input' : 'layer'});
      if (found) layer.append(make('img', {src: found.url, alt: `${this.frame.value}, ${of.name}`}));
      else layer.append(make('div', {class: 'absent'}, 'no picture at this step'));
      if (isPair) layer.append(make('span', {}, of.name));
      stage.prepend(layer);  // the left picture lies on top
    });
    this.viewer.add(stage, this.frame.value);
    view.append(label, stage);
    return view;
  }

  describe(of, found) {
    const value = found && (of.step === null || found.step === of.step) ? of.values?.[this.frame.value] : undefined;
    return [found?.step === null || !found ? '' : `step ${found.step}`, value ?? ''].filter(Boolean).join(', ');
  }

  choose(key) {  // whether there are pictures of this frame
    if (![...this.frame.options].some(option => option.value === key)) return false;
    this.frame.value = key;
    this.show();
    return true;
  }
}

document.addEventListener('DOMContentLoaded', () => {
  const data = JSON.parse(document.querySelector('#data').textContent);
  if (chartGroups.has('curves')) controlCurves(chartGroups.get('curves'), data.runs);
  const pictures = data.pictures.map(set => new Pictures(set, data.runs));
  document.querySelectorAll('[data-frames]').forEach(section => {
    const shown = pictures[section.dataset.frames];  // a set may have no pictures
    const look = key => shown?.choose(key) && shown.root.scrollIntoView({block: 'nearest'});
    section.addEventListener('pick', event => look(event.detail));
    section.querySelectorAll('tr[data-frame]').forEach(row => {
      row.addEventListener('click', () => look(row.dataset.frame));
    });
  });
  document.querySelectorAll('[data-run]').forEach(box => box.addEventListener('change', () => {
    const unchecked = [...document.querySelectorAll('[data-run]:not(:checked)')];
    const hiddenRuns = new Set(unchecked.flatMap(each => each.dataset.run.split(' ').map(Number)));
    chartGroups.forEach(group => group.set({hiddenRuns}));
  }));
});
