// Pictures that can be zoomed and moved, alone or under a slider. rendering.py describes the elements.

const GRIP = 28;  // pixels around the slider's edge in which a drag moves the edge, and not a zoomed picture
const KEY_STEPS = {ArrowLeft: -2, ArrowDown: -2, ArrowRight: 2, ArrowUp: 2};  // per cent of the width

// All stages in an element show the same part of their pictures, and follow its zoom buttons.
class Viewer {
  constructor(root, pictureWidth) {
    this.root = root;
    this.pictureWidth = pictureWidth;
    this.zoom = 0;  // screen pixels for each pixel of a picture; 0: the whole picture fits
    this.centre = {x: 0.5, y: 0.5};  // the spot in the middle of a stage, as shares of the picture's sides
    this.edge = 50;  // the slider's position, in per cent of a stage's width
    this.buttons = [...root.querySelectorAll('[data-zoom]')];
    this.buttons.forEach(button => button.addEventListener('click', () => this.setZoom(Number(button.dataset.zoom))));
    new ResizeObserver(() => this.place()).observe(root);
  }

  add(stage, name) {
    const left = stage.querySelector('.input');
    if (left) this.addSlider(stage, `${name}: how much of the picture shows ${left.textContent}`);
    this.listen(stage);
  }

  addSlider(stage, label) {  // the stage follows the pointer; the input is for the keyboard and for screen readers
    const input = make('input', {type: 'range', min: 0, max: 100, step: 'any', 'aria-label': label});
    input.addEventListener('input', () => this.setEdge(Number(input.value)));
    input.addEventListener('keydown', event => {
      const step = KEY_STEPS[event.key];
      if (!step) return;
      event.preventDefault();
      this.setEdge(this.edge + step * (event.shiftKey ? 5 : 1));
    });
    stage.append(make('div', {class: 'handle'}), input);
  }

  setEdge(edge) {
    this.edge = clamp(edge, 0, 100);
    this.place();
  }

  setZoom(zoom) {
    this.zoom = zoom;
    press(this.buttons, this.buttons.find(button => Number(button.dataset.zoom) === zoom));
    this.place();
  }

  factor(stage, zoom = this.zoom) {  // how much larger than its stage a picture is
    return Math.max(zoom * this.pictureWidth / stage.clientWidth, 1);
  }

  place() {
    for (const stage of this.root.querySelectorAll('.stage')) {
      const width = stage.clientWidth, height = stage.clientHeight, factor = this.factor(stage);
      const left = clamp(width / 2 - this.centre.x * width * factor, width - width * factor, 0);
      const top = clamp(height / 2 - this.centre.y * height * factor, height - height * factor, 0);
      for (const image of stage.querySelectorAll('img')) {
        image.style.transform = `translate(${left}px, ${top}px) scale(${factor})`;
      }
      stage.classList.toggle('zoomed', factor > 1);
      stage.classList.toggle('shrunk', width * factor * devicePixelRatio < this.pictureWidth);
      stage.style.setProperty('--at', `${this.edge}%`);
      const input = stage.querySelector('input');
      if (input) input.value = this.edge;
    }
  }

  pan(stage, from, to) {
    const factor = this.factor(stage), half = 0.5 / factor;
    for (const axis of ['x', 'y']) {
      this.centre[axis] = clamp(this.centre[axis] - (to[axis] - from[axis]) / factor, half, 1 - half);
    }
    this.place();
  }

  listen(stage) {
    const spotOf = event => {  // as shares of the stage's sides
      const box = stage.getBoundingClientRect();
      return {x: (event.clientX - box.left) / box.width, y: (event.clientY - box.top) / box.height};
    };
    const input = stage.querySelector('input');
    let last = null, slides = false;
    stage.addEventListener('pointerdown', event => {
      if (event.button) return;
      event.preventDefault();
      input?.focus({preventScroll: true});
      stage.setPointerCapture(event.pointerId);
      last = spotOf(event);
      const isAtEdge = Math.abs(last.x - this.edge / 100) * stage.clientWidth < GRIP;
      slides = input !== null && (this.factor(stage) === 1 || isAtEdge);
      if (slides) this.setEdge(100 * last.x);
    });
    stage.addEventListener('pointermove', event => {
      if (!stage.hasPointerCapture(event.pointerId)) return;
      const spot = spotOf(event);
      if (slides) this.setEdge(100 * spot.x);
      else this.pan(stage, last, spot);
      last = spot;
    });
    stage.addEventListener('dblclick', event => {
      if (this.zoom) return this.setZoom(0);
      const zoom = this.factor(stage, 4) > 1 ? 4 : 8;  // a small picture may be shown at 4:1 already
      const spot = spotOf(event), factor = this.factor(stage, zoom);
      for (const axis of ['x', 'y']) {  // the spot stays under the pointer
        this.centre[axis] = spot[axis] + (0.5 - spot[axis]) / factor;
      }
      this.setZoom(zoom);
    });
  }
}

function showFigure(figure) {
  const stage = figure.querySelector('.stage');
  new Viewer(figure, Number(stage.dataset.width)).add(stage, stage.dataset.name);
  const choices = [...figure.querySelectorAll('[data-right]')];
  choices.forEach(button => button.addEventListener('click', () => {
    press(choices, button);
    stage.classList.toggle('true', button.dataset.right === 'truth');
  }));
}

document.addEventListener('DOMContentLoaded', () => document.querySelectorAll('figure').forEach(showFigure));
