// What the scripts of all pages use. templates/base.html joins them into one.
'use strict';
document.documentElement.classList.add('js');

function filled(node, attributes, text = '') {
  Object.entries(attributes).forEach(([key, value]) => node.setAttribute(key, value));
  node.textContent = text;
  return node;
}

const make = (name, attributes = {}, text = '') => filled(document.createElement(name), attributes, text);
const clamp = (value, low, high) => Math.min(Math.max(value, low), high);
const press = (buttons, pressed) => buttons.forEach(button => button.setAttribute('aria-pressed', button === pressed));
